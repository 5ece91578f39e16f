"""DynamoDB, SQS and SNS in the console."""

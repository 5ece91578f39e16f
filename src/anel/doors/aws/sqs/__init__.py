"""SQS: standard and FIFO queues, each in one partition (docs/design/aws.md#queues)."""

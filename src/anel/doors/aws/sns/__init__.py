"""SNS: topics that publish to queues of SQS."""

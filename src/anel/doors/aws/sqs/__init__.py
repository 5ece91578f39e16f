"""SQS: standard and FIFO queues, each in one partition (decision 0053)."""

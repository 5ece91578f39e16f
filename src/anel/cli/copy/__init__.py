"""`anel copy`: a client that copies between two servers of Redis, S3, CQL or Kafka."""

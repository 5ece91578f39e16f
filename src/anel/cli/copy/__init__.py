"""`anel copy`: a client that copies between two Redis servers, or between two S3 servers."""

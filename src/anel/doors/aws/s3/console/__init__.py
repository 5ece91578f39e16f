"""S3 in the console."""

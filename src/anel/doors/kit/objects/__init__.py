"""Buckets and objects: the store below S3's protocol (docs/design/s3.md)."""

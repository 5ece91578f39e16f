# A bucket as most projects set it up. The endpoint and the key come from AWS_* variables.
terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" } # As conda-forge installs it.
  }
  backend "s3" {
    bucket         = "state"
    key            = "site.tfstate"
    use_lockfile   = true
    use_path_style = true
  }
}

provider "aws" {}

variable "team" { default = "blue" }

resource "aws_s3_bucket" "site" {
  bucket        = "site"
  force_destroy = true
  tags          = { (var.team) = "yes", stage = "test" }
}

resource "aws_s3_bucket_cors_configuration" "site" {
  bucket = aws_s3_bucket.site.id
  cors_rule {
    allowed_methods = ["GET"]
    allowed_origins = ["https://shop.example"]
  }
}

resource "aws_s3_bucket_lifecycle_configuration" "site" {
  bucket = aws_s3_bucket.site.id
  rule {
    id     = "tmp"
    status = "Enabled"
    filter { prefix = "tmp/" }
    expiration { days = 7 }
  }
  rule {
    id     = "old"
    status = "Enabled"
    filter {}
    expiration { expired_object_delete_marker = true }
    noncurrent_version_expiration {
      noncurrent_days           = 30
      newer_noncurrent_versions = 3
    }
  }
}

resource "aws_s3_bucket_public_access_block" "site" {
  bucket             = aws_s3_bucket.site.id
  block_public_acls  = true
  ignore_public_acls = true
}

resource "aws_s3_bucket_policy" "site" {
  bucket = aws_s3_bucket.site.id
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Principal = "*"
      Action    = "s3:GetObject"
      Resource  = "${aws_s3_bucket.site.arn}/*"
    }]
  })
}

resource "aws_s3_bucket_versioning" "site" {
  bucket = aws_s3_bucket.site.id
  versioning_configuration { status = "Enabled" }
}

resource "aws_s3_object" "page" {
  bucket  = aws_s3_bucket_versioning.site.bucket
  key     = "index.html"
  content = var.team
}

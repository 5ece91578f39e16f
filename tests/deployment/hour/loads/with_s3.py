"""S3: objects of several sizes are put and read, and some are deleted."""

import os
import random

from tests.deployment.hour.loads import load
from tests.kit import aws

BUCKET = "uploads"
SIZES = (100, 2_000, 20_000, 200_000)
DELETE_EVERY = 5
s3 = aws.connect(os.environ["AWS_URL"], "s3", key=os.environ["AWS_KEY"].split())
kept, deleted = [], []


def body_of(key):
    chance = random.Random(key)
    return chance.randbytes(chance.choice(SIZES))


def download(key):
    return s3.get_object(Bucket=BUCKET, Key=key)["Body"].read()


def upload(number):
    key = f"photos/{number}"
    with load.request("PutObject"):
        s3.put_object(Bucket=BUCKET, Key=key, Body=body_of(key))
    if kept and number % DELETE_EVERY == 0:
        with load.request("DeleteObject"):
            s3.delete_object(Bucket=BUCKET, Key=key)
        deleted.append(key)
    else:
        kept.append(key)
    load.note("written", key)
    wanted = kept[-1] if number % 2 else random.choice(kept)
    with load.request("GetObject"):
        found = download(wanted)
    load.expect(wanted, found, body_of(wanted))


def read_back():
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=BUCKET)
    listed = {each["Key"] for page in pages for each in page.get("Contents", ())}
    yield from (key for key in deleted if key not in listed)
    yield from (key for key in kept if key in listed and download(key) == body_of(key))


if __name__ == "__main__":
    s3.create_bucket(Bucket=BUCKET)
    load.run(upload, read_back)

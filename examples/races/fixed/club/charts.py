"""A repository of packages, with an index of their names."""

import json

from botocore.exceptions import ClientError


def push(s3, name, package):
    s3.put_object(Bucket="club", Key=f"charts/{name}", Body=package)
    for _ in range(10):
        stored = s3.get_object(Bucket="club", Key="index.json")
        index = json.dumps(sorted({*json.load(stored["Body"]), name}))
        try:
            s3.put_object(Bucket="club", Key="index.json", Body=index, IfMatch=stored["ETag"])
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] not in (409, 412):
                raise
        else:
            return
    raise TimeoutError("the index keeps changing")

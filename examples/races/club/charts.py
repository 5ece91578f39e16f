"""A repository of packages, with an index of their names."""

import json


def push(s3, name, package):
    s3.put_object(Bucket="club", Key=f"charts/{name}", Body=package)
    index = json.load(s3.get_object(Bucket="club", Key="index.json")["Body"])
    s3.put_object(Bucket="club", Key="index.json", Body=json.dumps(sorted({*index, name})))

"""The first manifest that is submitted for a game wins."""

from botocore.exceptions import ClientError


def submit(s3, game, manifest):
    if s3.list_objects_v2(Bucket="club", Prefix=f"{game}.json")["KeyCount"]:
        return False
    try:
        s3.put_object(Bucket="club", Key=f"{game}.json", Body=manifest, IfNoneMatch="*")
    except ClientError as error:
        if error.response["Error"]["Code"] != "PreconditionFailed":
            raise
        return False
    return True

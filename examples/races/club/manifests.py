"""The first manifest that is submitted for a game wins."""


def submit(s3, game, manifest):
    if s3.list_objects_v2(Bucket="club", Prefix=f"{game}.json")["KeyCount"]:
        return False
    s3.put_object(Bucket="club", Key=f"{game}.json", Body=manifest)
    return True

"""Invocations of handlers in real processes, and events that wait while a backup is taken."""

import json
from base64 import b64decode
from contextlib import closing

from tests.acceptance.ring import Ring
from tests.kit import aws
from tests.process.kit.waiting import wait_until

SETTINGS = '[functions.note]\nhandler = "app.note"\ntimeout_s = 60'
APP = """
def note(event, context):
    with open("notes", "a") as notes:
        notes.write(event["Records"][0]["s3"]["object"]["key"] if "Records" in event else "")
    print("noted")
    return event
"""


def connect(ring, service):
    return closing(aws.connect("http://{}:{}".format(*ring.clients().address("aws")), service))


def test_an_event_waits_in_a_backup_for_a_ring_that_has_its_function(tmp_path):
    (tmp_path / "app.py").write_text(APP)
    (functions := tmp_path / "functions.toml").write_text(SETTINGS)
    arn = "arn:aws:lambda:us-east-1:000000000000:function:note"
    rule = {"LambdaFunctionArn": arn, "Events": ["s3:ObjectCreated:*"]}
    with Ring(tmp_path / "old", 1) as ring, connect(ring, "s3") as s3:
        s3.create_bucket(Bucket="inbox")
        s3.put_bucket_notification_configuration(
            Bucket="inbox",
            NotificationConfiguration={"LambdaFunctionConfigurations": [rule]},
            SkipDestinationValidation=True,
        )
        s3.put_object(Bucket="inbox", Key="letter")
        ring.anel("backup", "--to", tmp_path / "backup")

    with Ring(tmp_path / "new", 1, "--functions", str(functions)) as ring:
        with connect(ring, "lambda") as client:
            done = client.invoke(FunctionName="note", Payload='{"a": 1}', LogType="Tail")
            assert json.load(done["Payload"]) == {"a": 1}
            assert b64decode(done["LogResult"]) == b"noted\n"
        ring.anel("restore", tmp_path / "backup")
        wait_until(lambda: "letter" in (tmp_path / "notes").read_text())

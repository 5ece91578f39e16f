"""What a declaration has made, and what was changed afterwards, outlasts its nodes and its ring.

It is no `Sample`, since a node's start writes it, and not a client.
"""

import json

from tests.acceptance.ring import Ring
from tests.acceptance.samples.aws import client

DECLARATION = """
bucket.media = {public = true, versioning = true, expire_days = 90, cors = ["*"], limit = "1GiB"}
database.1.limit = "1MiB"
queue.jobs.attributes.VisibilityTimeout = 7
kafka_topic.state = {partitions = 2, settings."cleanup.policy" = "compact"}
role.app = {login = false, grants."s3-bucket:media" = ["SELECT", "MODIFY"]}
"""


def check(ring):
    lines = json.loads(ring._run("declare", "--json").stdout)
    assert [line.split("`")[1] for line in lines] == [
        "anel limit database 1 1MiB --policy noeviction",
        "anel role grant app MODIFY --on s3-bucket:media",
    ]
    with ring.clients() as clients:
        head = client(clients, "s3").head_object(Bucket="media", Key="a")
    assert {"VersionId", "Expiration"} <= head.keys()
    assert (
        head["ResponseMetadata"]["HTTPHeaders"]["cross-origin-resource-policy"]
        == "cross-origin"
    )


def test_a_declaration_survives_a_kill_a_change_of_all_nodes_and_a_restore(tmp_path):
    (tmp_path / "declared.toml").write_text(DECLARATION)
    declared = {"ANEL_DECLARE_FILE": str(tmp_path / "declared.toml")}
    with Ring(tmp_path / "data", 1, "--replication", "1", **declared) as ring:
        with ring.clients() as clients:
            client(clients, "s3").put_object(Bucket="media", Key="a")
        ring.anel("role", "revoke", "app", "MODIFY", "--on", "s3-bucket:media")
        ring.anel("limit", "database", 1, 0)
        for command in (("kill", 0), ("start", 0), ("add",), ("leave", 0)):
            ring.anel(*command)
        ring.members = [1]
        check(ring)
        ring.anel("backup", "--to", tmp_path / "backup")
    with Ring(tmp_path / "new", 1) as ring:
        ring.anel("restore", tmp_path / "backup", "--roles")
    with Ring(tmp_path / "new", 1, **declared) as ring:
        check(ring)

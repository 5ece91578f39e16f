"""`anel backup seed` survives git, and holds no value that clients have deleted or overwritten."""

import subprocess
from collections import defaultdict
from contextlib import closing
from random import Random

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from anel.cli.backup.backup import copy_nodes
from anel.cli.lab.seed_backup import make_seed
from anel.storage.store_copy import StoreCopy
from anel.supervisors.data_folder import DataFolder
from anel.testing.local_ring import LocalRing
from anel.testing.starting_data import StartingData
from tests.clients.all_ports.test_declaration import aws, cql
from tests.clients.kit.redis_client import redis_client

LARGE = Random(1).randbytes(2 << 20)  # It gets part files.


def write(node, values):
    with redis_client(node.address("resp")) as client:
        client.mset({"a": values["overwritten key"], "b": values["deleted key"]})
        client.set("a", values["live key"])
        client.delete("b")
        client.rpush("c", values["popped element"], values["live element"])
        client.lpop("c")
    with aws(node, "s3") as s3:
        s3.create_bucket(Bucket="files")
        for name in ("overwritten object", "live object"):
            s3.put_object(Bucket="files", Key="a", Body=values[name].encode() + LARGE)
    with aws(node, "sqs") as sqs:
        queue = {"QueueUrl": sqs.create_queue(QueueName="jobs")["QueueUrl"]}
        sqs.send_message(**queue, MessageBody=values["deleted message"])
        (message,) = sqs.receive_message(**queue)["Messages"]
        sqs.delete_message(**queue, ReceiptHandle=message["ReceiptHandle"])
    with cql(node, "", "") as session:
        session.execute(
            "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
        )
        session.execute("CREATE TABLE k.t (p int, c int, v text, w text, PRIMARY KEY (p, c))")
        for number, name in enumerate(("live row", "deleted row", "deleted partition")):
            cells = number, values[name], values["dropped column"]
            session.execute("INSERT INTO k.t (p, c, v, w) VALUES (%s, 0, %s, %s)", cells)
        session.execute("DELETE FROM k.t WHERE p = 1 AND c = 0")
        session.execute("DELETE FROM k.t WHERE p = 2")
        session.execute("ALTER TABLE k.t DROP w")
    servers = {"bootstrap.servers": "{}:{}".format(*node.address("kafka"))}
    producer, admin = Producer(servers), AdminClient(servers)
    for name in ("deleted record", "live record"):
        producer.produce("events", values[name])
        assert producer.flush(60) == 0
    (deletion,) = admin.delete_records([TopicPartition("events", 0, 1)]).values()
    deletion.result(60)


def held(backup, values):
    (database,) = backup.glob("*/db")
    with closing(StoreCopy(database)) as store:  # Its tables may be compressed.
        stored = [value for _, value in (*store.records(b"", b"\xff" * 17), *store.metas(b""))]
    stored += [file.read_bytes() for file in backup.rglob("*") if file.is_file()]
    return {
        name for name, value in values.items() if any(value.encode() in it for it in stored)
    }


def test_a_seed_has_only_live_values_and_is_whole_after_a_checkout(tmp_path, capsys):
    random, project = Random(0), tmp_path / "project"
    values = defaultdict(lambda: random.randbytes(12).hex())
    with LocalRing(1, replication=1) as ring:
        (node,) = ring.nodes
        write(node, values)
        copy_nodes(DataFolder(node.config.data), tmp_path / "ordinary")
        make_seed(node.config.data, project / "seed", as_json=False)
    live = {name for name in values if name.startswith("live")}
    assert held(tmp_path / "ordinary", values) > live
    assert held(project / "seed", values) - {"deleted record"} == live
    assert "deleted from the start of a Kafka topic" in capsys.readouterr().out

    (project / ".gitignore").write_text("*.log\nparts/\n")
    for words in (
        "init",
        "add -A",
        "-c core.autocrlf=true checkout-index -a --prefix=../clone/",
    ):
        subprocess.run(["git", *words.split()], cwd=project, check=True, capture_output=True)
    with LocalRing(1, replication=1, store="memory") as ring:
        StartingData(tmp_path / "clone/seed").restore_into(ring)
        with aws(ring.nodes[0], "s3") as s3:
            assert s3.get_object(Bucket="files", Key="a")["Body"].read().endswith(LARGE)

"""What `anel up` shows once its ring has started: addresses, how to connect, how to stop."""

import json
from typing import Any

import anel
from anel.cli.screen import facts_text, nodes_text, table_text
from anel.printable import printable
from anel.registry import base_ports, data_doors
from anel.supervisors.data_folder import DataFolder
from anel.supervisors.member import SERVING, Member
from anel.supervisors.supervisor import Supervisor
from anel.supervisors.twin import is_twin, parent_text

ACKNOWLEDGED = {
    "group": "acknowledged after fsync",
    "periodic": "acknowledged before fsync, which runs about once a second",
    "none": "acknowledged before fsync, which is left to the operating system",
}
# For each door: its label, and a template for connecting that takes host and port.
_CONNECT = {
    "resp": ("Redis", "redis-cli -p {1}    or redis.Redis(port={1})"),
    "cql": ("CQL", "cqlsh {0} {1}    or cassandra.cluster.Cluster(port={1})"),
    "aws": (
        "AWS",
        "export AWS_ENDPOINT_URL=http://{0}:{1} AWS_DEFAULT_REGION=us-east-1\n"
        "export AWS_ACCESS_KEY_ID=any AWS_SECRET_ACCESS_KEY=any\n"
        "aws dynamodb list-tables    likewise S3, SQS and SNS, and the SDKs",
    ),
    "kafka": ("Kafka", "kcat -b {0}:{1} -L    or bootstrap.servers={0}:{1}"),
    "http": ("HTTP", "curl -X PUT -d hello http://{0}:{1}/kv/notes/first"),
}


def ready_text(folder: DataFolder, ring: dict[str, Any], supervisor: Supervisor) -> str:
    """Return the table of nodes and the usage hints of a ring that has started."""
    members = supervisor.members
    up = sum(member.state == SERVING for member in members)
    count = nodes_text(len(members))
    how_many = f"{count} up" if up == len(members) else f"{up} of {count} up"
    doors = [door for door in data_doors() if door.name in members[0].facts]
    rows = [
        (
            str(member.number),
            *(member.facts[door.name] for door in doors),
            f"http://{member.facts['http']}/",
            "-" if member.ready_after is None else f"{member.ready_after:.2f} s",
            "stopped" if member.engine.pid is None else str(member.engine.pid),
        )
        for member in members
    ]
    head = ("node", *(door.label.lower() for door in doors), "console", "ready", "process")
    first = next((m.facts for m in members if m.state == SERVING), members[0].facts)
    table = table_text(head, rows, right=(0, len(head) - 2, len(head) - 1))
    facts = facts_text([*_waiting(folder, members), *_hints(folder, ring, first)])
    return (
        f"Anel {anel.__version__}: {how_many} in {supervisor.ready_after or 0:.2f} s\n\n"
        f"{table}\n\n{facts}\n"
    )


def _waiting(folder: DataFolder, members: list[Member]) -> list[tuple[str, str]]:
    lines = [f"{each.name}: {printable(each.waits_for)}" for each in members if each.waits_for]
    if not lines:
        return []
    lines.append(f"these nodes keep running: anel status{folder.option}")
    return [("waiting", "\n".join(lines)), ("", "")]


def _hints(
    folder: DataFolder, ring: dict[str, Any], first: dict[str, Any]
) -> list[tuple[str, str]]:
    where = folder.option
    connect = [
        (clients, text.format(*first[door].split(":")))
        for door, (clients, text) in _CONNECT.items()
        if door in first
    ]
    functions = f"anel functions{where}    output: anel functions logs --follow{where}"
    has_functions = ring.get("functions") or any(
        settings.get("functions") for settings in folder.settings.values()
    )
    return [
        ("console", f"http://{first['http']}/"),
        *connect,
        ("", ""),
        ("look", f"anel status --watch{where}"),
        *([("functions", functions)] if has_functions else []),
        *([("twin of", parent_text(ring))] if is_twin(ring) else []),
        ("data", f"{folder.path}    logs: {folder.path}/nodeK/anel.log"),
        ("writes", ACKNOWLEDGED[ring["durability"]]),
        ("break it", f"anel kill 0{where}    likewise start, stop, pause, resume"),
        ("stop", f"Ctrl-C here, or anel down{where}"),
    ]


def ready_json(folder: DataFolder, ring: dict[str, Any], supervisor: Supervisor) -> str:
    """Return the description of a started ring as one line of JSON."""
    nodes = [
        {
            "node": member.number,
            "node_id": member.facts["node_id"],
            "state": member.state,
            "pid": member.engine.pid,
            "ready_seconds": member.ready_after,
            "waits_for": member.waits_for,
            **{door: member.facts[door] for door in base_ports() if door in member.facts},
        }
        for member in supervisor.members
    ]
    return json.dumps(
        {
            "version": anel.__version__,
            "data": str(folder.path),
            "ready_seconds": supervisor.ready_after,
            "port_offset": ring["port_offset"],
            "durability": ring["durability"],
            "nodes": nodes,
        }
    )

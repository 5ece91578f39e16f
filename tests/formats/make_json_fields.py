"""Record the fields that the commands print with --json, by running them on a real ring.

Run at each release, once the tests pass with the record of the one before:
    python -m tests.formats.make_json_fields tests/formats/json-fields.txt
"""

import json
import re
import shlex
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, own_offset
from tests.process.kit.up_process import REAL, environment
from tests.process.kit.waiting import HANG_SECONDS

# One command a line, in a folder of its own. The name of its fields ends before the colon.
SCRIPT = """
version:
up: --nodes 3 --detach --port-offset {offset}
put: key value
update: key other
get: key
why: key
lookup: key --trace
top:
del: key
keyspace create: shop --replication 2
keyspace alter: shop --replication 3
keyspace list:
role add: ana --password-file secret
role alter: ana --superuser
role password: ana --password-file secret
role grant: ana SELECT --on shop
role list:
role revoke: ana SELECT --on shop
role drop: ana --yes
keyspace drop: shop --yes
limit: database 1 1GiB
files ls:
functions:
doctor:
status:
ring:
ring --suspend-healing: 1h
ring --resume-healing:
reclaim:
backup --to: copy
backup --target: target
backup list: target
backup verify: target
backup prune: target --keep 1
backup prune --dry-run: target --keep 1
backup pin: target {name}
backup unpin: target {name}
backup delete: target {name} --yes
backup seed: seed
branch: twin
restore --check: copy
restore: copy --merge
pause: 2
resume: 2
stop: 2
start: 2
add --dry-run:
add: --nodes 2
leave --dry-run: 4
leave: 4
kill: 3
remove: 3
down:
salvage: --data data/node0 --store live --to saved
certs ca:
certs node: db1 127.0.0.1
certs client: ana
certs show:
init: db1=127.0.0.1 db2=127.0.0.2 db3=127.0.0.3
"""
UNPLAYED = {
    "decommission": "it is another name of `leave`",
    "backup release": "it needs a pin, and prints the fields of `backup prune`",
    "replace": "it would take another ring change",
    "accept-loss": "it needs a node whose rows no other has",
    "declare": "it needs a standalone node",
    "functions logs": "it needs a function",
    "role add-key": "it needs encryption keys",
    "role drop-key": "it needs encryption keys",
    "role encrypt-keys": "it needs encryption keys",
    "chaos": "it takes a minute",
    "explore": "it needs a program to explore",
}
# Keys that are data and not fields: numbers, ids, and the names of nodes and tables.
_DATA = re.compile(r"(node|db)?\d+|[0-9a-f-]{16,}|.*[.:/ ].*")
_DEPTH_MAX = 3  # The status's deeper fields are in `make_interface`, as those of GET /status.


def commands():
    """Return the name and the further words of each command of the script."""
    return [line.split(":", 1) for line in SCRIPT.strip().splitlines()]


def json_fields():
    """Play the script, and return a line for each field that a command has printed."""
    program = [sys.executable, "-c", REAL]
    variables = environment() | LONG_NODE_TIMEOUTS
    known, lines = {"offset": own_offset(5)}, set()
    with TemporaryDirectory() as folder:

        def run(words):
            return subprocess.run(
                [*program, *shlex.split(words.format(**known))],
                cwd=folder,
                env=variables,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=3 * HANG_SECONDS,
            )

        Path(folder, "secret").write_text("a long password")
        try:
            for name, words in commands():
                ended = run(f"{name} {words} --json")
                assert ended.stdout.startswith(("{", "[")), ended
                answer = json.loads(ended.stdout)
                lines |= {f"{name}: {path}" for path in paths_in(answer)}
                if name == "up":
                    run("files put secret file").check_returncode()
                elif name == "backup --target":
                    known["name"] = answer["name"]
        finally:
            run("down")
    return sorted(lines)


def paths_in(value, path="", depth=0):
    """Yield the path of each field. One that ends in `?` had nothing in it to look at."""
    if value in (None, [], {}):
        yield f"{path}?"
    elif isinstance(value, list):
        for item in value:
            yield from paths_in(item, f"{path}[]", depth)
    elif isinstance(value, dict) and depth < _DEPTH_MAX:
        for key, inner in value.items():
            yield (field := f"{path}.{'*' if _DATA.fullmatch(key) else key}")
            yield from paths_in(inner, field, depth + 1)


def missing(recorded, present):
    """List the recorded fields that are gone, except those within something that is empty."""
    empty = tuple(line[:-1] + end for line in present if line[-1] == "?" for end in ".[")
    return [line for line in recorded if line not in present and not line.startswith(empty)]


if __name__ == "__main__":
    found = json_fields()
    Path(sys.argv[1]).write_text("".join(f"{line}\n" for line in found if line[-1] != "?"))

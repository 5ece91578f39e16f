"""Under test: the blocks and commands of the how-tos, each page as its reader would follow it.

A page's examples run in order on a shared ring. A page that needs more, such as a dead node or a
value for a placeholder, has a scenario: a function with the page's name.
"""

import json
import re
import shutil
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from urllib.request import urlopen

import pytest
from click.testing import CliRunner
from redis import Redis

from anel import testing
from anel.cli.commands import cli
from anel.testing.free_ports import HOST
from tests.clients.kit.howto_reader import (
    CODE,
    NAME,
    PAGES,
    Reader,
    examples,
    foreign_addresses,
)
from tests.clients.kit.installing import install
from tests.clients.kit.redis_server import RedisServer
from tests.clients.redis.test_traefik import answer, service
from tests.kit import aws
from tests.kit.targets import KEY
from tests.process.kit.live_ring import get, started
from tests.process.kit.up_process import UpProcess, anel
from tests.process.kit.waiting import HANG_SECONDS, wait_until
from tools.source import ROOT

pytestmark = [pytest.mark.redis_server, pytest.mark.redis_cli, pytest.mark.kcat]

# Patterns for the page and for the beginning of an example, and why it does not run here.
NOT_RUN = [
    ("install", "", "tools/try_wheel.py installs Anel"),
    ("run-on-three-machines", "", "tests/deployment/hosts/test_init.py plays it"),
    ("renew-certificates", "", "tests/process/commands/test_bad_days.py plays it"),
    ("run-in-several-sites", "", "tests/deployment/hosts/test_sites.py plays it"),
    ("test-with-pytest", "", "tests/process/testing/test_cql_fixture.py runs it"),
    ("come-from-moto", "", "tests/process/testing/test_suite_flag.py runs such suites"),
    (
        "come-from-localstack",
        "ANEL_HOST_NAMES=",
        "tests/process/doors/test_aws_port.py sets it",
    ),
    ("come-from-localstack", "anel up --detach", "tests/process/commands/test_up.py runs it"),
    ("come-from-cassandra", "anel up --own", "tests/clients/cql/test_workflows.py runs it"),
    ("come-from-cassandra", "hosts: ", "it needs Temporal's server"),
    ("find-retry-bugs", "", "tests/process/testing/explore runs it"),
    ("find-races", "", "tests/process/testing/races runs it"),
    (".*", "make run$", "tools/try_readmes.py runs it"),
    (".*", "pip install ", "the tests install the pinned versions instead"),
    (".*", r"\s*(good:|problem|warning|Ring anel\S*|table) ", "it is output"),
    (".*", "systemctl ", "it needs root and systemd"),
    ("kubernetes", "", "it needs a cluster: tests/deployment/kubernetes"),
    (
        "compose",
        "",
        "tests/deployment/containers and tests/process/commands/test_compose_recipes.py play it",
    ),
    (
        "recover-from-damage",
        "",
        "test_compose_recipes.py and test_salvaged_rings.py play it",
    ),
    ("branch-a-ring", "pytest ", "tests/process/testing/test_starting_data.py runs it"),
    ("deploy", "podman |make (image|containers)|rule_files", "it needs Podman or Prometheus"),
    ("deploy", "apt install chrony", "it needs root and systemd, and sets the clock"),
    ("deploy", "python -m bench.large_store", "it writes stores of 1 and 10 GiB"),
    (
        "backup-and-restore",
        r"anel backup --target s3|\[backup\]",
        "it needs S3: tests/process/commands/test_backup_target.py",
    ),
    (
        "grow-a-ring|troubleshoot",
        "anel ring --token-layout",
        "it would convert the shared ring",
    ),
    ("grow-a-ring", "anel ring --redis-groups", "test_moving_groups.py runs it"),
    ("grow-a-ring", "anel init --add", "it needs another machine"),
    ("grow-a-ring", "anel leave 1 2", "the scenario needs these nodes for its later steps"),
    ("add-a-door", "make check", "CI runs it"),
    ("add-a-door", "async def count", "it is a fragment of a door"),
    (
        "recover-lost-nodes",
        "anel accept-loss NODE|anel restore BACKUP --merge",
        "tests/process/commands/test_backup.py runs them",
    ),
    (
        "recover-lost-nodes",
        ".* old-node-2|anel remove 0 2$|anel accept-loss 2",
        "it needs a passed node whose peers have all lost their data",
    ),
    ("move-in-and-out", r"\[sync_reader", "it needs RedisShake, which conda-forge lacks"),
    ("run-task-queues", "celery ", "tests/clients/redis/test_libraries.py runs such workers"),
    (
        "share-files",
        "aria2c |anel files fetch ",
        "it needs BitTorrent clients: tests/deployment/swarm",
    ),
    ("survive-a-node", "make failover", "it runs tests/clients/failover"),
    ("survive-a-node", "import os", "it needs machines with TLS: tests/clients/failover"),
    ("survive-a-node", "anel init --add", "the sentence names the option without a value"),
    ("upgrade", "docker ", "it needs Docker"),
    ("upgrade", "anel ring --accept-loss", "tests/acceptance/test_killed_rings.py plays it"),
    (
        "use-all-cores",
        "processes = |anel leave db1",
        "it needs machines: tests/deployment/hosts",
    ),
    (
        "come-from-kafka",
        "clusters = |anel copy ",
        "it needs Apache Kafka: `make moves` runs it",
    ),
    ("come-from-kafka", "KARAPACE_|curl ", "it needs Karapace, which is not on PyPI"),
]
SCENARIOS: dict[str, Callable[[Reader], None]] = {}
BRIEFLY = "--minutes 0.03"


def to_run(page: str, text: str) -> dict[str, str]:
    """Return the language of each example of a page that `NOT_RUN` does not list."""
    listed = [start for pages, start, _ in NOT_RUN if re.fullmatch(pages, page)]
    return {
        code: language
        for language, code in examples(text)
        if not any(re.match(start, code) for start in listed)
    }


def follow(page: str, text: str, shared: UpProcess, folder: Path) -> None:
    with ExitStack() as stack:
        reader = Reader(to_run(page, text), shared, folder, stack)
        SCENARIOS.get(page, Reader.run_all)(reader)
    assert not reader.left, f"neither run nor listed: {reader.left}"


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[UpProcess]:
    with started(tmp_path_factory.mktemp("shared") / "data", 3) as up:
        yield up


@pytest.mark.parametrize("page", [page for page in PAGES if to_run(page, PAGES[page])])
def test_every_example_works_or_is_listed(page: str, shared: UpProcess, tmp_path: Path) -> None:
    follow(page, PAGES[page], shared, tmp_path)


@pytest.mark.parametrize(
    ("page", "block", "complaint"),
    [
        ("new", "```sh\nanel status --wrong\n```", "exit code 2"),
        ("new", "```python\nassert 1 == 2\n```", "exit code 1"),
        ("new", "Run `anel status --contact 127.0.0.1:8507`.", "127.0.0.1:8507"),
        ("add-a-door", "    $ anel ring", "neither run nor listed"),
    ],
    ids=["command", "python", "address", "left out"],
)
def test_a_planted_mistake_is_found(
    page: str, block: str, complaint: str, shared: UpProcess, tmp_path: Path
) -> None:
    with pytest.raises(AssertionError, match=complaint):
        follow(page, f"{PAGES.get(page, '')}\n{block}\n", shared, tmp_path)


def test_default_addresses_and_placeholder_hosts_are_recognised() -> None:
    for code in ("-b 10.0.0.1:20000", "http://db/", "cqlsh cassandra", "Redis()", "port=6379"):
        assert foreign_addresses(code, {20000}), code
    assert not foreign_addresses("http://127.0.0.1:20000/files", {20000})


def test_every_entry_of_the_table_and_every_scenario_is_needed() -> None:
    for pages, start, _ in NOT_RUN:
        texts = [text for page, text in PAGES.items() if re.fullmatch(pages, page)]
        assert any(re.match(start, code) for t in texts for _, code in examples(t)), start
    assert all(to_run(page, PAGES[page]) for page in SCENARIOS)


def test_every_command_that_a_sentence_names_exists() -> None:
    spans = {span for text in PAGES.values() for _, _, span, _ in CODE.findall(text)}
    for name in filter(NAME.fullmatch, sorted(spans)):
        words = name.replace("--exec", "--exec=FILE").split()[1:]
        assert CliRunner().invoke(cli, [*words, "--help"]).exit_code == 0, name


def scenario(function: Callable[[Reader], None]) -> Callable[[Reader], None]:
    SCENARIOS[function.__name__.replace("_", "-")] = function
    return function


def pip_install(reader: Reader, package: str) -> None:
    """Install a package for one page, in the version that test_libraries.py uses."""
    pins, target = ROOT / "tests/clients/libraries/requirements.txt", reader.folder / package
    options = ["--quiet", "--no-compile", f"--constraint={pins}", f"--target={target}"]
    install([sys.executable, "-m", "pip", "install", *options, package], reader.folder)
    reader.variables["PYTHONPATH"] += f":{target}"


def wait_for(reader: Reader, text: str, command: str = "anel status") -> None:
    wait_until(lambda: text in reader.shell(command, exits=None))


def wait_until_up(reader: Reader) -> None:
    wait_until(lambda: anel("status", "--data", str(reader.ring.data)).returncode == 0)


def wait_until_dead(reader: Reader, count: int = 1) -> None:
    dead = re.compile(r"^ +\d+ .* dead\b", re.MULTILINE)  # A row of the table of nodes.
    wait_until(lambda: len(dead.findall(reader.shell("anel status", exits=None))) >= count)


def node_id(reader: Reader, node: int) -> str:
    return wait_until(lambda: get(reader.ring, node, "/status"))["node"]


def kill_and_start(reader: Reader) -> None:
    reader.run("anel kill 1")
    reader.shell("anel start 1")
    wait_until_up(reader)


def check_settings(reader: Reader, placeholder: str) -> None:
    listen = [f'{door} = "{HOST}:{reader.free_port()}"' for door in ("resp", "cql", "http")]
    listen.append(f'internode = "{HOST}:{reader.free_port()}"')
    reader.write("anel.toml", "\n".join(['data = "node"', "[listen]", *listen]))
    # Its exit code depends on the machine's clock and disk.
    said = reader.shell(reader.take("anel doctor", {placeholder: "anel.toml"}), exits=None)
    assert all(check in said for check in ("config", "clock", "disk", "network")), said


def old_cassandra(reader: Reader) -> dict[str, str]:
    """Fill a second ring, which stands in for Cassandra; return its address."""
    port = reader.stack.enter_context(testing.cluster(1)).nodes[0].address("cql")[1]
    reader.own_ports.add(port)
    reader.shell(
        f'cqlsh {HOST} {port} -e "CREATE KEYSPACE shop WITH replication = '
        "{'class': 'SimpleStrategy', 'replication_factor': 1};"
        "CREATE TABLE shop.orders (id int PRIMARY KEY, note text, placed timestamp, price float);"
        'INSERT INTO shop.orders (id, price) VALUES (1, 1234567.9)"'
    )
    return {"cql://cassandra": f"cql://{HOST}:{port}"}


def curl(reader: Reader, start: str, instead: dict[str, str] | None = None) -> bytes:
    """Download the URL of a `curl` command, since CI does not install that program."""
    url = reader.shifted(reader.take(start, instead)).split()[-1]
    with urlopen(url, timeout=HANG_SECONDS) as response:
        return response.read()


@scenario
def add_a_door(reader: Reader) -> None:
    reader.run("register(", {"register(": "from anel.registry import *\nregister("})


@scenario
def backup_and_restore(reader: Reader) -> None:
    reader.up("anel up --nodes 1")
    reader.shell("redis-cli SET cart:1 lamp")
    target = {"/mnt/backups": str(reader.folder / "target")}
    for start in ("--target", "list /", "verify", "prune"):
        reader.run(f"anel backup {start}", target)
    reader.run("anel backup")
    (backup,) = (reader.ring.data / "backups").iterdir()
    named = {"2026-12-18T221500Z": backup.name}
    reader.shell("mkdir backups")
    reader.run("rsync", named | {"rsync": "cp", "elsewhere:": ""})
    reader.run("anel backup --data", {"FOLDER": "data/node0"})
    copies = reader.folder / "backups"
    reader.up("anel up --nodes 1")
    reader.run("anel restore /mnt", target)
    assert reader.shell("redis-cli GET cart:1") == "lamp\n"
    reader.up("anel up --nodes 1")
    shutil.copytree(copies, reader.ring.data / "backups")
    reader.run("anel restore", named)
    assert reader.shell("redis-cli GET cart:1") == "lamp\n"


@scenario
def branch_a_ring(reader: Reader) -> None:
    reader.up("anel up --nodes 1")
    reader.run("anel branch rehearsal")
    reader.stack.callback(anel, "down", "--data", str(reader.folder / "rehearsal"))
    for start in ("anel up", "anel status", "anel down", "anel backup"):
        reader.run(start)
    (reader.folder / "backup.key").write_text(KEY)
    reader.shell("anel backup --target encrypted --key-file backup.key")
    reader.run("anel branch preview", {"/mnt/backups": "encrypted"})
    later = {"/mnt/backups": "encrypted --key-file backup.key", "2026-12-18": "2126-12-18"}
    reader.run("anel branch yesterday", later)


@scenario
def break_a_ring(reader: Reader) -> None:
    reader.run("anel kill")
    wait_until_dead(reader)
    reader.run("anel status", exits=1)
    for start in ("anel start", "anel pause", "anel resume"):
        reader.run(start)
    wait_until_up(reader)
    assert "good: none of" in reader.run("anel chaos", {"--minutes 5": BRIEFLY})
    reader.up(reader.take("anel up", {"./broken": "./data"}))
    reader.run("anel chaos", {"--minutes 5": BRIEFLY, "./broken": "./data"})


@scenario
def break_your_services(reader: Reader) -> None:
    pip_install(reader, "httpx")
    # The page's own services are placeholders.
    web = f"python {ROOT}/tests/process/kit/small_service.py"
    programs = {f"uvicorn {name}:app --port": web for name in ("catalog", "orders")}
    reader.write("services.toml", reader.take("[service.", programs))
    reader.write("check.py", "import os\nassert os.environ['CATALOG_URL']")
    reader.run("anel chaos", {"--minutes 2": BRIEFLY})
    reader.write("test_services.py", reader.take("import httpx"))
    reader.shell("python -m pytest test_services.py")


@scenario
def come_from_cassandra(reader: Reader) -> None:
    reader.run("cqlsh 127.0.0.1 9042")
    reader.run_all("CREATE")
    assert reader.run("from cassandra").endswith("True\n")
    cassandra = old_cassandra(reader)
    for command in ("anel copy cql:", "anel copy --compare-only"):
        assert "The source and the target agree" in reader.run(command, cassandra)
    reader.write("orders.csv", "id,note,placed\n2,,2025-04-29T03:55:08.964Z\n")
    reader.run_all()
    read = "SELECT JSON * FROM shop.orders; DROP KEYSPACE shop"
    copied = reader.shell(f'cqlsh {HOST} 9042 -e "{read}"')
    assert '"note": null, "placed": null, "price": 1234567.9' in copied
    assert '"note": "", "placed": "2025-04-29 03:55:08.964Z"' in copied
    reader.shell("anel ring; anel lookup lamp")


@scenario
def come_from_kafka(reader: Reader) -> None:
    reader.run("printf")
    assert "0 ana book\n1 bo lamp\n" in reader.run("kcat")
    reader.run("from confluent_kafka")
    kill_and_start(reader)


@scenario
def come_from_localstack(reader: Reader) -> None:
    reader.up(reader.take("anel up"))
    reader.shell("echo a-long-secret | anel role add app --password-file -")
    reader.run_all()


@scenario
def come_from_redis(reader: Reader) -> None:
    reader.shell(f"printf 'RPUSH moved lamp\\r\\n' | {reader.take('redis-cli --pipe')}")
    assert reader.shell("redis-cli LRANGE moved 0 -1") == "lamp\n"
    assert reader.run_all() == "OK\ngood day\n"


@scenario
def deploy(reader: Reader) -> None:
    check_settings(reader, "/etc/anel/anel.toml")


@scenario
def grow_a_ring(reader: Reader) -> None:
    reader.up(reader.take("anel up"))
    contact = {"HOST:PORT": f"{HOST}:8500"}
    reader.run("anel ring --suspend-healing")
    wait_for(reader, "suspended")
    reader.run("anel ring --resume-healing")
    reader.run("anel add --nodes 2 --dry-run --contact", contact)
    reader.run_all("anel add")  # Nodes 3, 4 and 5.
    assert "ring log" in reader.run("anel status --details")
    reader.run("anel leave 1")
    reader.run("anel leave ID", contact | {"ID": node_id(reader, 3)})
    reader.run("anel keyspace alter")
    # The removal of a node with the only replica of some rows waits, so it can be cancelled.
    reader.shell("anel keyspace create single --replication 1")
    reader.shell(f'cqlsh {HOST} 9042 -e "CREATE TABLE single.t (k int PRIMARY KEY)"')
    reader.shell("anel kill 5")
    wait_until_dead(reader)
    for order in (reader.take("anel ring --give-up"), "anel ring --accept-loss"):
        removal, _ = reader.start("anel remove 5")
        wait_for(reader, "--accept-loss")
        reader.shell(order)
        removal.wait(HANG_SECONDS)
    assert removal.returncode == 0


@scenario
def move_in_and_out(reader: Reader) -> None:
    reader.up("anel up --nodes 1")
    reader.variables |= aws.ISOLATED
    port = reader.stack.enter_context(RedisServer()).port
    minio = reader.stack.enter_context(testing.cluster(1)).nodes[0]  # A ring stands in for it.
    reader.own_ports |= {port, minio.address("aws")[1]}
    with Redis(HOST, port) as old, Redis(HOST, port, db=1) as returned:
        for start in ("anel copy redis", "anel copy --replace", "anel copy redis"):
            old.rpush("moved", start)
            reader.run(start, {"redis.example:6379": f"{HOST}:{port}"})
        assert returned.llen("moved") == 2
        returned.flushdb()
        # The recipe's check, after a move that has shifted an expiry as RedisShake does.
        old.pexpire("moved", 3_600_000)
        reader.shell(f"anel copy --replace redis://{HOST}:{port} redis://{HOST}:6379")
        reader.shell(f"redis-cli PEXPIREAT moved {old.pexpiretime('moved') + 12}")
        output = reader.run(
            "anel copy --compare-only", {"redis.example:6379": f"{HOST}:{port}"}, exits=1
        )
        assert "No data is missing or changed. Found 1 deviation." in output
    with closing(aws.connect(minio.url("aws"), "s3")) as s3:
        s3.create_bucket(Bucket="photos")
        s3.put_object(Bucket="photos", Key="lamp", Body=b"lit")
        for _ in range(2):
            reader.run("anel copy http", {"http://minio.example:9000": minio.url("aws")})
        assert s3.get_object(Bucket="returned", Key="lamp")["Body"].read() == b"lit"


@scenario
def recover_a_dead_node(reader: Reader) -> None:
    reader.up("anel up --nodes 5")
    by_id = {"HOST:PORT": f"{HOST}:8500", "ID": node_id(reader, 4)}
    cures = [
        (2, "start", {}),
        (2, "replace", {}),
        (3, "remove", {"2": "3"}),
        (4, "remove", by_id),
    ]
    for node, cure, instead in cures:
        reader.shell(f"anel kill {node}")
        wait_until_dead(reader)
        wait_for(reader, "recover-a-dead-node.md")
        reader.run(f"anel {cure}", instead)
        wait_for(reader, " is well: ")
    assert "replication" in reader.run("anel status --details")


@scenario
def recover_lost_nodes(reader: Reader) -> None:
    reader.up("anel up --nodes 3")
    lost = {"3bcf0b90": node_id(reader, 1)[:8], "77a1e2c4": node_id(reader, 2)[:8]}
    reader.shell("anel kill 1; anel kill 2")
    wait_until_dead(reader, 2)
    assert "for good, add --without" in reader.run("anel ring --begin-log-anew", exits=1)
    assert reader.run("anel ring --begin-log-anew", lost).strip() in PAGES["recover-lost-nodes"]
    reader.start("anel remove 1")
    wait_for(reader, "--accept-loss")
    assert reader.run("anel ring --accept-loss").strip() in PAGES["recover-lost-nodes"]


@scenario
def register_services(reader: Reader) -> None:
    port, url = reader.free_port(), reader.stack.enter_context(service("catalog"))
    reader.own_ports.add(int(url.rpartition(":")[2]))
    serving = {"http://127.0.0.1:8001": url, "...": "import signal; signal.pause()"}
    reader.write("catalog.py", reader.take("from anel.services", serving))
    reader.start("python catalog.py")
    wait_for(reader, "traefik/", "redis-cli KEYS '*catalog*'")
    traefik = reader.take("traefik", {":8080": f"{HOST}:{port}"})
    reader.start(f"{traefik} --global.checknewversion=false")
    wait_until(lambda: answer(port, "/catalog") == "catalog")
    assert set(reader.run_all().split()) == {"OK"}


@scenario
def run_functions(reader: Reader) -> None:
    files = {"app.py": reader.take("def handler"), "functions.toml": reader.take("[functions")}
    reader.up(f"{reader.take('anel up')} --nodes 1", files)
    table = next(
        c for language, c in examples(PAGES["come-from-dynamodb"]) if language == "python"
    )
    stream = 'StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}'
    reader.write("table.py", table.replace("BillingMode", f"{stream}, BillingMode"))
    reader.shell("AWS_DEFAULT_REGION=us-east-1 python table.py")
    assert "dynamodb:orders" in reader.run("anel functions")
    _, log = reader.start(reader.take("anel functions logs"))
    wait_until(lambda: "INSERT {" in log.read_text())
    reader.write("test_function.py", reader.take("import boto3"))
    reader.shell("python -m pytest test_function.py")


@scenario
def run_task_queues(reader: Reader) -> None:
    pip_install(reader, "celery")
    variable, command = reader.take("ANEL_RESP_LEASE_POPS=").split(maxsplit=1)
    reader.up(command, variables=dict([variable.split("=")]))
    reader.run_all()


@scenario
def share_files(reader: Reader) -> None:
    reader.shell("mkdir llama; printf weights > llama/weights.bin")
    reader.run("anel files put")
    assert "llama" in reader.run("anel files ls")
    shutil.rmtree(reader.folder / "llama")
    reader.run("anel files get")
    assert (reader.folder / "llama/weights.bin").read_bytes() == b"weights"
    assert curl(reader, "curl -C") == b"weights"
    here = {"10.0.0.1": HOST}
    _, log = reader.start(
        f"{reader.take('anel seed', here)} --listen {HOST}:{reader.free_port()}"
    )
    wait_until(lambda: "seeding at" in log.read_text())
    assert b"weights.bin" in curl(reader, "curl -O", here)


@scenario
def recover_from_a_full_disk(reader: Reader) -> None:
    _, log = reader.start(reader.take("anel status --watch"))
    wait_until(lambda: "nodes up" in log.read_text())
    reader.run_all()


@scenario
def troubleshoot(reader: Reader) -> None:
    check_settings(reader, "FILE")
    reader.run("ulimit")
    reader.shell("redis-cli SET why 1; anel why why; anel kill 2")
    reader.run("anel start", {"NODE": "2"})
    wait_until_up(reader)


@scenario
def undo_a_deletion(reader: Reader) -> None:
    reader.up("anel up --nodes 1")
    reader.shell("redis-cli MSET cart:1 lamp cart:2 book")
    target = {"/mnt/backups": str(reader.folder / "target")}
    endpoint = f"http://{reader.ring.ring()['nodes'][0]['aws']}"
    s3 = reader.stack.enter_context(closing(aws.connect(endpoint, "s3")))
    s3.create_bucket(Bucket="files")
    s3.put_object(Bucket="files", Key="report.pdf", Body=b"figures")
    name = reader.shell(f"anel backup --target {target['/mnt/backups']}").split()[0]
    reader.shell("redis-cli DEL cart:1 cart:2")
    s3.delete_object(Bucket="files", Key="report.pdf")
    assert name in reader.run("anel backup list", target)
    assert "cart:1" in reader.run("anel restore", target | {"NAME": name})
    report = reader.run("anel restore", target | {"NAME": name})
    assert report[report.index("  table") :] in PAGES["undo-a-deletion"]
    assert reader.shell("redis-cli GET cart:1") == "lamp\n"
    reader.run("anel restore", target | {"NAME": name})
    assert s3.get_object(Bucket="files", Key="report.pdf")["Body"].read() == b"figures"
    roll_back_a_bad_migration(reader, endpoint, target)


def roll_back_a_bad_migration(reader: Reader, endpoint: str, target: dict[str, str]) -> None:
    db = reader.stack.enter_context(closing(aws.connect(endpoint)))
    index, types = aws.index("by_customer", "customer"), {"p": "S", "customer": "S"}
    aws.create_table(db, "orders", types=types, GlobalSecondaryIndexes=[index])
    item = {
        "p": {"S": "1"},
        "customer": {"S": "ana"},
        "created": {"N": str(int(time.time()) - 60)},
    }
    db.put_item(TableName="orders", Item=item)
    back_up = f"anel backup --target {target['/mnt/backups']} --keep 1"
    given = target | {"NAME": reader.shell(back_up).split()[0]}

    change_index = partial(db.update_table, TableName="orders")
    change_ttl = partial(db.update_time_to_live, TableName="orders")
    change_index(GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "by_customer"}}])
    change_ttl(TimeToLiveSpecification={"Enabled": True, "AttributeName": "created"})
    wait_until(lambda: not db.scan(TableName="orders")["Count"])

    reader.run("anel backup pin", given)
    reader.shell(back_up)
    said = reader.run("anel restore", given)
    for warning in re.findall(r"^warning: [^.\n]+", PAGES["undo-a-deletion"], re.MULTILINE):
        assert warning in said
    change_ttl(TimeToLiveSpecification=json.loads(re.findall("specification '(.*?)'", said)[0]))
    restore = reader.take("anel restore", given)
    reader.shell(restore, exits=3)
    change_index(
        AttributeDefinitions=aws.attribute_definitions(customer="S"),
        GlobalSecondaryIndexUpdates=[{"Create": index}],
    )
    reader.shell(restore)
    assert db.scan(TableName="orders", IndexName="by_customer")["Items"] == [item]
    reader.run("anel backup unpin", given)
    assert "pruned 2 backups" in reader.shell(back_up)


@scenario
def upgrade(reader: Reader) -> None:
    """Here one release is both the old and the new one; tests/acceptance has real upgrades."""
    reader.up("anel up --nodes 1")
    reader.run("anel --version")
    reader.run("anel stop", {"NODE": "0"})
    reader.shell("anel start 0")
    reader.take("anel ring --group-layout")  # The sentence names the option without a value.
    reader.shell("redis-cli set order lamp")
    reader.run("anel backup")
    assert "accepts the settings" in reader.run("NEW up --check", {"NEW": "anel"})
    start = reader.take("NEW up", {"NEW": "anel"})
    start += f" --port-offset {reader.ring.ring()['port_offset']}"
    reader.run("anel down")
    reader.stack.callback(anel, "down", "--data", str(reader.ring.data))
    reader.shell(start)
    reader.run("NEW status", {"NEW": "anel"})
    assert "lamp" in reader.shell("redis-cli get order")
    assert "ring log" in reader.run("anel status --details")
    reader.take("anel restore --replace")  # The sentence names a fault of an earlier release.

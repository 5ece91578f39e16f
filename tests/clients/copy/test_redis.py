"""Under test: `anel copy` between redis-server and the default ring."""

import io
import re
from contextlib import redirect_stdout

import pytest

from anel.cli.copy import redis_keys
from anel.cli.copy.command import copy as copy_command
from anel.cli.copy.redis_server import Server
from anel.errors import CommandFailed
from tests.clients.copy.kit.command import copy, findings
from tests.clients.copy.kit.redis_data import LATER_MS, PLANTED, connect, fill, send, snapshot
from tests.clients.kit.redis_server import RedisServer
from tests.process.kit.node_process import free_ports
from tests.process.kit.waiting import wait_until

pytestmark = pytest.mark.redis_server
EMPTY = "FLUSHALL; FUNCTION FLUSH"


def url_of(address):
    return "redis://{}:{}".format(*address)


@pytest.fixture
def source():
    with RedisServer("--databases", "20") as server:
        fill(url_of(server.address))
        yield url_of(server.address)


@pytest.fixture
def target():
    with RedisServer() as server:
        yield url_of(server.address)


@pytest.fixture
def anel(ring):
    url = url_of(ring.nodes[0].address("resp"))
    send(url, EMPTY)
    return url


@pytest.fixture(params=["whole", "in pages"])
def paging(request, monkeypatch):
    if request.param == "in pages":
        monkeypatch.setattr(redis_keys, "PAGE_BYTES", 2000)
        monkeypatch.setattr(redis_keys, "PAGE_ELEMENTS", 7)


def test_every_type_moves_in_and_out_without_a_write_to_the_source(
    source, anel, target, paging
):
    send(source, "XCLAIM events workers ana 0 20-1 IDLE 86400000; ACL SETUSER default -@write")
    assert "Copied 18 keys and compared 18. The source and the target agree" in copy(
        source, anel
    )
    copy(anel, target)
    assert snapshot(source) == snapshot(anel) == snapshot(target)
    assert send(source, "ACL LOG") == []
    assert len(send(target, "XPENDING events workers IDLE 80000000 - + 99")) == 1
    assert "Copied 0 keys" in copy(source, anel)


def test_each_planted_difference_is_named_and_replaced_only_on_request(source, target, paging):
    copy(source, target)
    for name, script in PLANTED:
        send(target, script)
        (found,) = findings(copy(source, target, "--compare-only", exits=1))
        assert name in found
        if "missing" not in found:
            assert findings(copy(source, target, exits=1)) == [found]
        copy(source, target, "--replace")
    assert snapshot(source) == snapshot(target)


def test_the_independent_comparison_sees_each_planted_difference(source, target):
    wanted = snapshot(source)
    for _, script in PLANTED:
        copy(source, target, "--replace")
        send(target, script)
        assert snapshot(target) != wanted, script


def test_shifted_expiries_are_told_apart_and_hide_no_changed_value(source, target):
    copy(source, target)
    send(target, f"PEXPIREAT session {LATER_MS - 1}; PEXPIREAT list {LATER_MS + 60_000}")
    output = copy(source, target, "--compare-only", exits=1)
    assert "No data is missing or changed" in output
    (found,) = findings(output, "deviates")
    assert "2 of its keys" in found
    assert "'list', where the expiry is 60.000 s later" in found
    send(target, "SET session 2 KEEPTTL")
    output = copy(source, target, "--compare-only", exits=1)
    assert findings(output) == ["database 0, key 'session': the value differs"]
    copy(source, target, "--replace")
    assert snapshot(source) == snapshot(target)


def test_a_key_of_the_target_deviates_only_if_it_is_about_to_expire(
    source, target, monkeypatch
):
    copy(source, target)
    send(source, "DEL list session")
    send(target, f"PEXPIREAT list {LATER_MS + 1}")
    monkeypatch.setattr(Server, "now_ms", lambda _: LATER_MS - 60_000)
    output = copy(source, target, "--compare-only", exits=1)
    assert findings(output) == ["database 0, key 'list': only at the target"]
    assert "'session', where only the target has" in findings(output, "deviates")[0]


def test_streams_keep_their_counters_if_a_command_for_expiries_is_renamed(target):
    with RedisServer("--rename-command", "PEXPIRETIME", "") as server:
        send(source := url_of(server.address), "XADD events 1-1 a b; XDEL events 1-1")
        copy(source, target)
    info = send(target, "XINFO STREAM events")
    assert info[info.index(b"entries-added") + 1] == 1


def test_the_other_namespaces_of_kvrocks_are_named_without_their_passwords(
    source, target, monkeypatch
):
    def as_kvrocks(server, commands):
        if commands == [(b"NAMESPACE", b"GET", b"*")]:
            return [[b"shop", b"hush", b"__namespace", b"hush"]]
        replies = pipeline(server, commands)
        return [replies[0] + b"kvrocks_version:2"] if commands == [(b"INFO",)] else replies

    pipeline = Server.pipeline
    monkeypatch.setattr(Server, "pipeline", as_kvrocks)
    (note,) = findings(copy(source, target), "note")
    assert note.endswith("copied with its password: 'shop'")


def test_the_targets_other_keys_are_named_and_never_deleted(source, target):
    send(target, "SELECT 7; SET own\x1b 1")
    found = findings(copy(source, target, "--replace", exits=1))
    assert found == [r"database 7, key 'own\x1b': only at the target"]


def test_a_copy_goes_on_after_an_interruption_at_any_write(source, target, monkeypatch):
    """Without transactions, a run can end between any two commands."""
    send(target, "ACL SETUSER default -watch")
    pipeline, wanted, left = Server.pipeline, snapshot(source), 0

    def breaking(server, commands):
        nonlocal left
        for index, command in enumerate(commands):
            if command[0] in (b"SET", b"RPUSH", b"PEXPIREAT", b"UNLINK", b"XGROUP", b"XTRIM"):
                left -= 1
                if left == 0:
                    pipeline(server, commands[:index])
                    raise KeyboardInterrupt
        return pipeline(server, commands)

    monkeypatch.setattr(Server, "pipeline", breaking)
    assert "takes no transactions" in copy(source, target)
    assert -left > 20
    for writes in range(1, 1 - left):
        send(target, EMPTY)
        left = writes
        copy(source, target, exits=1)
        copy(source, target)
        assert snapshot(target) == wanted, writes


def test_keys_that_expire_during_the_copy_never_become_permanent(source, target):
    with connect(source, 1) as client:
        client.eval(
            """for n = 1, 3000 do
                redis.call(({'SET', 'RPUSH', 'SADD'})[n % 3 + 1], n, 'x')
                redis.call('XADD', -n, '*', 'a', 'b')
                redis.call('PEXPIRE', n, n % 500 + 1)
                redis.call('PEXPIRE', -n, n % 500 + 1)
            end""",
            0,
        )
    copy(f"{source}/1", target)
    with connect(target, 1) as client:
        assert -1 not in [client.pttl(name) for name in client.keys("*")]


def test_things_that_the_ring_cannot_hold_are_named_and_leave_nothing(source, anel):
    wanted = snapshot(source)
    with connect(source) as client:
        client.rpush("huge", "small", bytes(17 << 20))
        client.set("n" * 70_000, 1)
    send(source, "SELECT 19; SET beyond 1")
    output = copy(source, anel, exits=1)
    assert "key 'huge': the target answered: Q3" in output
    assert "database 19: the target has no database 19" in output
    assert len(findings(output)) == 3
    assert snapshot(anel) == wanted
    assert "database 15 has keys too" in copy(f"{source}/19", f"{anel}/4")
    assert send(anel, "SELECT 4; GET beyond") == b"1"


def test_a_full_target_stops_the_copy(source, target):
    send(target, "CONFIG SET maxmemory 1")
    with pytest.raises(CommandFailed, match=r"the target .*maxmemory.* run the same command"):
        copy(source, target)


def test_a_target_that_fills_up_keeps_its_strings_and_is_told_what_it_loses(source, target):
    names = [f"user:{n}" for n in range(300)]
    with connect(source, 1) as new, connect(target, 1) as old:
        new.mset(dict.fromkeys(names, bytes(3000)))
        new.rpush("list", bytes(900_000))
        old.mset(dict.fromkeys([*names, "list"], "old"))
        used = int(re.search(rb"used_memory:(\d+)", old.info("memory"))[1])
        old.config_set("maxmemory", used + 500_000)
        output = io.StringIO()
        with redirect_stdout(output), pytest.raises(CommandFailed, match="maxmemory"):
            copy_command.main([f"{source}/1", target, "--replace"], standalone_mode=False)
        assert None not in old.mget(names)
        assert "database 1, key 'list': the target's value" in output.getvalue()


@pytest.mark.parametrize("rights", ["-unlink", "-unlink (+unlink ~anel-copy:*)"])
def test_a_key_that_cannot_be_deleted_stays_as_it_was(source, target, rights):
    send(source, "SELECT 1; RPUSH queue new; SADD team new")
    send(target, f"SELECT 1; RPUSH queue old; SADD team old; ACL SETUSER default {rights}")
    before = snapshot(target)
    output = copy(f"{source}/1", target, "--replace", exits=1)
    assert "permissions" in findings(output, "not copied")[0]
    send(target, "ACL SETUSER default +unlink; FUNCTION FLUSH")
    assert snapshot(target) == before
    assert not findings(copy(f"{source}/1", target, exits=1), "removing")


def test_a_key_stays_if_its_small_replacement_cannot_be_read_to_the_end(source, target):
    send(source, "SELECT 1; XADD events 1-1 a b; XGROUP CREATE events readers 0")
    send(source, "ACL SETUSER default -xinfo|consumers")
    send(target, "SELECT 1; SET events old")
    output = copy(f"{source}/1", target, "--replace", exits=1)
    assert "'events'" in findings(output, "not copied")[0]
    assert send(target, "SELECT 1; GET events") == b"old"
    assert not findings(output, "removing")


def test_a_server_that_ignores_select_has_one_database(source, target):
    renamed = "--rename-command", "SELECT", "", "--rename-command", "ECHO", "SELECT"
    with RedisServer(*renamed) as server:
        single = url_of(server.address)
        send(single, "SET greeting hello")
        assert "Copied 1 key and" in copy(single, target)
        assert "the target has no database 15" in copy(source, single, exits=1)
        assert send(single, "DBSIZE") == 1 + send(source, "DBSIZE")


def test_what_a_source_withholds_counts_unless_info_shows_that_it_is_empty(source, target):
    send(source, "ACL SETUSER reader on >word ~* +@read +info")
    reader = source.replace("//", "//reader:word@")
    withheld = [line.partition(":")[0] for line in findings(copy(reader, target, exits=1))]
    assert withheld == ["database 15", "the libraries of functions"]
    assert send(target, "DBSIZE") == send(source, "DBSIZE")
    send(source, "FUNCTION FLUSH; SELECT 15; FLUSHDB")
    assert "agree" in copy(reader, target)


def test_a_cluster_of_one_shard_is_written_to_once_it_has_all_slots(source, target):
    with (
        free_ports(1) as (bus,),
        RedisServer("--cluster-enabled", "yes", "--cluster-port", str(bus)) as server,
    ):
        shard = url_of(server.address)
        send(shard, "CLUSTER ADDSLOTSRANGE 0 16382")
        with pytest.raises(CommandFailed, match="some slots have no primary"):
            copy(f"{source}/0", shard)
        send(shard, "CLUSTER ADDSLOTS 16383")
        wait_until(lambda: "fail" not in str(send(shard, "CLUSTER INFO"))[:30])
        copy(f"{source}/0", shard)
        copy(shard, target)
        copy(f"{source}/0", target, "--compare-only")


def test_a_password_comes_from_a_variable_or_a_file(source, target, tmp_path):
    send(source, "CONFIG SET requirepass first")
    send(target, "ACL SETUSER ana on >second ~* +@all")
    with pytest.raises(CommandFailed, match="ANEL_SOURCE_PASSWORD"):
        copy(source, target)
    (file := tmp_path / "password").write_text("second\n")
    as_ana = target.replace("//", "//ana@")
    copy(source, as_ana, ANEL_SOURCE_PASSWORD="first", ANEL_TARGET_PASSWORD_FILE=str(file))


def test_a_source_that_is_incomplete_or_is_the_target_is_refused(source, target):
    with pytest.raises(CommandFailed, match="the same server"):
        copy(source, source.replace("127.0.0.1", "localhost"))
    send(source, "SET anel-copy:unfinished 1")
    with pytest.raises(CommandFailed, match="unfinished copy"):
        copy(source, target)


def test_a_wrong_url_is_refused_without_showing_its_secret(source, target):
    host = target.removeprefix("redis://")
    for wrong in (
        f"redis://:hush/hush@{host}",
        f"redis://:hush@{host}/one",
        f"redis://:hush@{host}/1",
        f"redis://{host}?password=hush",
        f"http://key:hush@{host}",
        f"hush@{host}",
    ):
        assert "hush" not in copy(source, wrong, exits=2)

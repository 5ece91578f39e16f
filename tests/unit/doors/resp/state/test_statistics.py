"""INFO counts hits, misses, commands, errors and expiries."""

from tests.unit.doors.resp.fake_node import FakeConnection
from tests.unit.doors.resp.server.test_server_info import lines_of


def info(client: FakeConnection) -> dict[str, str]:
    return lines_of(client.send(b"INFO all"))


def test_reads_are_hits_or_misses_and_writes_are_neither(client: FakeConnection) -> None:
    client.send([b"SET", b"a", b"$-1\r\n"], b"GET a", b"GET b", b"MGET a b c a", b"LLEN a")
    client.send(b"MULTI", b"EXISTS a", b"HGETALL b", b"DEL b", b"EXEC")
    lines = info(client)
    assert (lines["keyspace_hits"], lines["keyspace_misses"]) == ("4", "4")


def test_commands_and_errors_are_counted_until_a_reset(client: FakeConnection) -> None:
    client.send(b"SET a x", b"INCR a", b"INCR", b"CLIENT ID", b"LLEN a", b"NONSENSE")
    lines = info(client)
    assert lines["cmdstat_incr"].startswith("calls=1,")
    assert lines["cmdstat_incr"].endswith("rejected_calls=1,failed_calls=1")
    assert lines["cmdstat_client|id"].startswith("calls=1,")
    assert (lines["errorstat_ERR"], lines["errorstat_WRONGTYPE"]) == ("count=3", "count=1")
    assert lines["latency_percentiles_usec_set"].startswith("p50=")
    client.send(b"CONFIG RESETSTAT", b"SET a 1")
    lines = info(client)
    assert lines["cmdstat_set"].startswith("calls=1,")
    assert lines["total_error_replies"] == "0"
    assert "cmdstat_incr" not in lines
    assert client.door.meter.operations["set"].calls == 2


def test_an_expired_key_is_counted_once(client: FakeConnection) -> None:
    client.send(b"SET a 1 EX 5", b"SET b 1 EX 15", b"SET c 1")
    counts = []
    for _ in range(4):
        counts.append(lines_of(client.send(b"INFO keyspace stats"))["expired_keys"])
        client.node.pass_ms(10_000)
    assert counts == ["0", "1", "2", "2"]


def test_the_rate_is_that_since_the_previous_info(client: FakeConnection) -> None:
    client.send(*[b"PING"] * 100)
    client.node.pass_ms(2_000)
    assert lines_of(client.send(b"INFO stats"))["instantaneous_ops_per_sec"] == "50"


def test_a_clients_probe_for_a_feature_is_refused_but_not_counted(
    client: FakeConnection,
) -> None:
    assert client.send(b"CLIENT MAINT_NOTIFICATIONS ON").startswith(b"-ERR unknown subcommand")
    assert info(client)["total_error_replies"] == "0"
    client.send(b"CLIENT NONSENSE")
    assert info(client)["total_error_replies"] == "1"


def test_status_pages_find_the_rate_of_bytes_and_no_modules(client: FakeConnection) -> None:
    client.door.statistics.traffic.input_bytes += 3 * 1024
    client.node.pass_ms(2_000)
    assert info(client)["instantaneous_input_kbps"] == "1.50"
    assert client.send(b"MODULE LIST") == b"*0\r\n"
    assert b"MODULE LOAD manages libraries" in client.send(b"MODULE LOAD json.so")

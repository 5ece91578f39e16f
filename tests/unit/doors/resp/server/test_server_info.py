"""INFO, CONFIG GET, TIME: what clients ask about the node."""

from tests.unit.doors.resp.fake_node import START_US, FakeConnection, FakeNode, open_door


def connect() -> FakeConnection:
    node = FakeNode()
    door = open_door(node, port=6379, version="0.1.0", facts=lambda: {"node": "n1"})
    return FakeConnection(node, door)


def lines_of(answer: bytes) -> dict[str, str]:
    text = answer.decode()
    return dict(line.split(":", 1) for line in text.splitlines() if ":" in line)


def test_info_says_which_redis_it_is_like_and_what_it_is() -> None:
    client = connect()
    client.send(b"PING", b"PING")
    client.node.pass_ms(90_000_000)
    lines = lines_of(client.send(b"INFO"))
    assert lines["redis_version"] == "7.4.0"
    assert lines["anel_version"] == "0.1.0"
    assert lines["tcp_port"] == "6379"
    assert lines["uptime_in_days"] == "1"
    assert lines["connected_clients"] == "1"
    assert lines["total_commands_processed"] == "3"  # It has waited, and counts itself.
    assert lines["consistency"] == "QUORUM"
    assert lines["node"] == "n1"


def test_info_gives_the_sections_asked_for() -> None:
    client = connect()
    answer = client.send(b"INFO server KEYSPACE")
    assert answer.count(b"# ") == 2
    assert client.send(b"INFO everything").count(b"# ") == client.send(b"INFO").count(b"# ") + 2


def test_info_is_verbatim_in_version_3() -> None:
    client = connect()
    client.send(b"HELLO 3")
    assert client.send(b"INFO cluster") == b"=34\r\ntxt:# Cluster\r\ncluster_enabled:0\r\n\r\n"


def test_config_get_takes_patterns() -> None:
    client = connect()
    assert client.send(b"CONFIG GET port") == b"*2\r\n$4\r\nport\r\n$4\r\n6379\r\n"
    assert client.send(b"CONFIG GET SAV* maxmem*-p*").startswith(b"*4\r\n")
    client.send(b"HELLO 3")
    assert client.send(b"CONFIG GET port").startswith(b"%1\r\n")


def test_time_is_the_nodes() -> None:
    client = connect()
    seconds = START_US // 1_000_000
    assert client.send(b"TIME") == b"*2\r\n$10\r\n%d\r\n$1\r\n0\r\n" % seconds


def test_config_set_says_why_a_setting_cannot_change(client: FakeConnection) -> None:
    assert client.send(b"CONFIG SET maxmemory-policy noeviction") == b"+OK\r\n"
    assert b"allkeys-lru" in client.send(b"CONFIG SET maxmemory-policy allkeys-lfu")
    assert b"a memory value" in client.send(b"CONFIG SET maxmemory 1.5gb")
    assert client.send(b"CONFIG SET databases 1").endswith(b" - it is always 16\r\n")

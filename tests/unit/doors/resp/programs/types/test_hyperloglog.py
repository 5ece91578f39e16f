"""HyperLogLog: sketches as redis-server 7.0.15 writes them, and strings that are none."""

from hashlib import sha256

from tests.unit.doors.resp.fake_node import FakeConnection

# SHA-256 of what GETRANGE key 16 -1 gives in redis-server 7.0.15 after the same commands.
ONE = "21e5c15891f4a51350c16948ac59258384e64c10a9b5108ca946128c942b5017"
MERGED = "7a8104aefc26b97ef958e760f7944bb37562df9465b3f1f37378909cd1300353"


def add(client: FakeConnection, key: bytes, first: int, end: int) -> None:
    client.send([b"PFADD", key, *(b"%d" % number for number in range(first, end))])


def digest(client: FakeConnection, key: bytes) -> str:
    return sha256(client.send([b"GETRANGE", key, b"16", b"-1"])).hexdigest()


def test_dense_sketches_are_those_of_redis() -> None:
    client = FakeConnection()
    client.send(b"SELECT 1")
    add(client, b"a", 0, 10_000)
    add(client, b"b", 9_000, 12_000)
    add(client, b"few", 20_000, 20_100)
    assert digest(client, b"a") == ONE
    assert client.send(b"PFCOUNT a b few", b"PFMERGE all a b few") == b":12128\r\n+OK\r\n"
    assert digest(client, b"all") == MERGED


def test_a_sketch_with_impossible_registers_is_called_corrupt() -> None:
    client = FakeConnection()
    client.send([b"SET", b"k", b"HYLL" + bytes(11) + b"\x80" + b"\xff" * 12_288])
    assert client.send(b"PFCOUNT k") == b"-INVALIDOBJ Corrupted HLL object detected\r\n"

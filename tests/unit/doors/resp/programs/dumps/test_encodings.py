"""The packed sequences of RDB, where versions of Redis differ."""

from anel.doors.resp.programs.dumps.encodings import listpack, pack_listpack


def test_a_size_of_16383_is_read_as_redis_7_and_as_redis_8_write_it() -> None:
    word = b"w" * 16_378
    old = pack_listpack([word])
    assert old.endswith(b"\0\xff\xff\xff")
    new = (len(old) - 1).to_bytes(4, "little") + old[4:-4] + b"\x7f\xff\xff"
    assert list(listpack(old)) == list(listpack(new)) == [word]

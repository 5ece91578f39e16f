"""What a command on a part of a large string reads and writes does not grow with the string."""

import pytest

from anel.data import row
from anel.doors.kit.pieced_strings import pieces_in
from anel.doors.resp.layout import suffix_of
from anel.doors.resp.programs import key_view
from anel.doors.resp.programs.evaluator import evaluate
from anel.doors.resp.programs.payload import one_command
from anel.doors.resp.programs.types import string_parts
from anel.doors.resp.programs.types.string_parts import _PIECE_BYTES, _WHOLE_BYTES_MAX
from anel.errors import NoSpace
from anel.limits import MIB, ROW_BYTES_MAX
from anel.programs.growth import judged
from tests.kit.partition import Partition


class Strings(Partition):
    """A partition with the string `k`; `used_bytes` is what the last command read and wrote."""

    def __init__(self, size):
        super().__init__(self._evaluate)
        self.is_full = False
        self.call("set k " + "x" * size)

    def _evaluate(self, payload, rows, moment):
        outcome = evaluate(payload, rows, moment._replace(is_full=self.is_full))
        self.used_bytes = sum(map(len, [*rows.values(), *dict(outcome.records).values()]))
        return outcome

    def call(self, command):
        return self.run(one_command(command.encode().split(), protocol=2, is_read=False))

    @property
    def is_pieced(self):
        return pieces_in(self.rows[suffix_of(b"k")]) is not None


@pytest.mark.parametrize(
    "command",
    [
        *("setbit k 80000 1", "bitfield k incrby u8 80000 1", "setrange k 9 y", "append k y"),
        *("expire k 100", "pexpireat k 4000000000000", "persist k"),
        *("getbit k 80000", "getrange k -9 -1", "bitfield_ro k get u8 0", "bitcount k 5 9"),
        *("bitpos k 1 5 9", "strlen k", "type k", "ttl k", "exists k", "memory usage k"),
    ],
)
def test_a_command_uses_as_many_bytes_of_a_long_string_as_of_a_shorter_one(command):
    used = []
    for size in (MIB // 2, 2 * MIB):
        strings = Strings(size)
        strings.call("append k y")
        strings.call("expire k 50")
        assert not strings.call(command).startswith(b"-")
        used.append(strings.used_bytes)
    assert used[0] == used[1] < 2 * _PIECE_BYTES + 500


@pytest.mark.parametrize(
    "command", ["setbit k 0 1", "bitfield k set u8 0 1", "setrange k 0 y", "expire k 100"]
)
def test_only_a_large_string_goes_into_pieces_and_not_on_a_full_disk(command):
    for size, is_full in (
        (_WHOLE_BYTES_MAX, False),
        (_WHOLE_BYTES_MAX + 1, False),
        (MIB, True),
    ):
        strings = Strings(size)
        strings.call("expire k 50")
        assert not strings.is_pieced
        strings.is_full = is_full
        strings.call(command)
        assert strings.is_pieced == (size == _WHOLE_BYTES_MAX + 1)
        assert strings.call("ttl k") == (b":100\r\n" if "expire" in command else b":50\r\n")
        assert strings.call("get k").endswith(b"x" * (size - 1) + b"\r\n")


def test_a_full_disk_takes_a_smaller_value_for_a_string_in_pieces_and_no_larger_one():
    strings = Strings(MIB)
    strings.call("append k y")
    strings.evaluate = lambda payload, rows, moment: judged(
        evaluate, payload, rows, moment._replace(is_full=True)
    )
    with pytest.raises(NoSpace):
        strings.call("set k " + "z" * (MIB + MIB // 8))
    assert strings.call("set k " + "z" * (MIB // 2)) == b"+OK\r\n"
    assert strings.live() == [suffix_of(b"k")]


def test_a_write_that_has_no_room_for_the_deletions_of_pieces_leaves_them(monkeypatch):
    strings = Strings(MIB)
    strings.call("append k y")
    monkeypatch.setattr(key_view, "GROUP_CHANGE_BYTES_MAX", 200)
    assert strings.call("set k small ex 9") == b"+OK\r\n"
    assert strings.call("get k") == b"$5\r\nsmall\r\n"
    assert len(strings.live()) > 1


def test_a_string_that_nears_the_limit_of_a_row_becomes_one_again():
    strings = Strings(MIB)
    strings.call("append k y")
    assert strings.call(f"setrange k {ROW_BYTES_MAX - 100} z") == b":%d\r\n" % (
        ROW_BYTES_MAX - 99
    )
    assert not strings.is_pieced
    assert strings.call(f"getrange k {MIB - 1} {MIB + 1}") == b"$3\r\nxy\0\r\n"


def test_the_stored_form_stays_as_it_is(monkeypatch):
    monkeypatch.setattr(string_parts, "_WHOLE_BYTES_MAX", 32_768)
    monkeypatch.setattr(string_parts, "_PIECE_BYTES", 16_384)
    strings = Strings(32_768)
    strings.call("append k y")
    head, *pieces = sorted(strings.rows.items())
    assert [each.value.hex() for each in row.decode(head[1])] == [
        "06",
        "00060a24181e4002"
        "8080808080808080"
        "0000000000000003"
        "0000000000008001"
        "00004000"
        "ea5c859a569855e4",
    ]
    assert pieces[-1][0].hex() == "046b000080060a24181e40026280808080808080820000"
    assert [(each.name, each.value) for each in row.decode(pieces[-1][1])] == [(b"value", b"y")]

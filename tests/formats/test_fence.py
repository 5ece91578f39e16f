"""A truncation's fence, as data format 8 has it, is read."""

from anel.coordinator.fence import StoredFence, stored_fences


def test_a_fence_of_format_8_is_read():
    table, id_ = b"t" * 16, b"n" * 16 + bytes(8)
    sample = b"fence/" + table + id_, bytes.fromhex("0000000000000100 0000000000000200")
    assert list(stored_fences([sample])) == [StoredFence(table, id_, since=256, deadline=512)]

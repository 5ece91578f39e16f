"""The row of a packed hash, as format 7 has it."""

from anel.doors.resp.layout import suffix_of
from anel.doors.resp.programs.evaluator import evaluate
from anel.doors.resp.programs.payload import one_command
from anel.doors.resp.protocol.reply import bulks
from anel.programs.program import Moment
from anel.programs.rows import Rows
from tests.formats.make_store import HERE


def test_its_fields_are_read_in_their_order():
    rows = Rows({suffix_of(b"job"): bytes.fromhex((HERE / "packed-hash-7.hex").read_text())})
    payload = one_command([b"hgetall", b"job"], protocol=2, is_read=True)
    answer = evaluate(payload, rows, Moment(3_000, 3, 0)).answer
    assert answer == bulks([b"status", b"queued", b"\0", b""])

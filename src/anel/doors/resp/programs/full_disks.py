"""Which Redis keys may grow while disks are full (CORRECTNESS 31)."""

from collections.abc import Mapping

from anel.config.settings import Resp
from anel.data.clustering import decode_bytes
from anel.data.mutation import ROW
from anel.doors.resp.layout import KEY_HASH_SIZE
from anel.doors.resp.programs.payload import Flag, read
from anel.doors.resp.protocol.glob import matcher
from anel.programs.program import Evaluator, Moment, Outcome

_DEFAULTS = Resp()


def with_exemptions(run: Evaluator, settings: Resp = _DEFAULTS) -> Evaluator:
    """Make an evaluator of commands tell the engine which of their records to measure."""
    allowed = [matcher(pattern.encode()) for pattern in settings.keys_allowed_when_full]

    def is_allowed(suffix: bytes, hash_size: int) -> bool:
        key = decode_bytes(suffix, 1)[0][hash_size:] if suffix.startswith(ROW) else b""
        return any(matches(key) for matches in allowed)

    def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
        outcome = run(payload, rows, moment)
        if not (moment.is_full and outcome.records) or outcome.needs_room is False:
            return outcome
        hash_size = KEY_HASH_SIZE if read(payload).flags & Flag.ORDERED else 0
        measured = [each for each in outcome.records if not is_allowed(each[0], hash_size)]
        return outcome._replace(measured=measured)

    return evaluate

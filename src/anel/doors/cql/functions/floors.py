"""The function floor, which rounds a time down to the start of its interval.

    floor(timestamp | timeuuid | date, duration [, start])   spans from start, else from 1970
    floor(time, duration)                                    spans from midnight

Source: CQL 3.4.7, "Floor functions"; Cassandra's `TimeFcts`.
"""

from anel.data.types.cql_type import CqlType
from anel.data.types.duration import Duration
from anel.data.types.moments import DAY_MS, DAY_NS, date_of, days_in_month, days_of
from anel.data.types.scalars import DATE, DURATION, TIME, TIMESTAMP, TIMEUUID
from anel.doors.cql.functions.arithmetic import shifted_ms
from anel.doors.cql.functions.context import Context, units_of
from anel.doors.cql.functions.function import Function, Values
from anel.errors import InvalidRequest
from anel.limits import NS_PER_MS

_UNITS_PER_MS = 10_000
_FEBRUARY_DAYS = 28
_CYCLE_MONTHS = 4_800  # The calendar repeats after 400 years.


def _check(duration: Duration) -> None:
    if min(duration) < 0:
        raise InvalidRequest("Negative durations are not supported by the floor function")


def _shown(duration: Duration) -> str:
    return DURATION.literal(DURATION.from_parts(duration))


def floored_ms(value_ms: int, duration: Duration, start_ms: int) -> int:
    """Return the start of the interval that contains `value_ms`.

    Raises:
        InvalidRequest: The duration is negative or too fine, or the time is before the start.
    """
    _check(duration)
    if value_ms < start_ms:
        raise InvalidRequest(
            "The floor function starting time is greater than the provided time"
        )
    if not any(duration):
        return value_ms
    fixed_ms = duration.days * DAY_MS + duration.nanoseconds // NS_PER_MS
    if not duration.months:
        if not fixed_ms:
            raise InvalidRequest(
                f"The floor cannot be computed for the {_shown(duration)} duration as "
                "precision is below 1 millisecond"
            )
        return value_ms - (value_ms - start_ms) % fixed_ms
    spans = _months_between(start_ms, value_ms) // duration.months
    if fixed_ms:
        return _stepped_back(value_ms, start_ms, spans, duration.months, fixed_ms)
    found = shifted_ms(start_ms, Duration(spans * duration.months, 0, 0))
    if found > value_ms:  # Cassandra returns this, although it is after the time.
        found = shifted_ms(start_ms, Duration((spans - 1) * duration.months, 0, 0))
    return found


def _stepped_back(value_ms: int, start_ms: int, spans: int, months: int, fixed_ms: int) -> int:
    """Return the floor for a duration of `months` plus `fixed_ms`, from an estimate of `spans`.

    Cassandra steps back from that estimate one span at a time. A short month on the way lowers the
    start's day of the month for all further steps, so a start on the 31st may count as the 28th.
    """
    start_days, time_ms = divmod(start_ms, DAY_MS)
    year, month, day = date_of(start_days)
    first = year * 12 + month - 1

    def month_after(count: int) -> tuple[int, int]:
        year, index = divmod(first + count * months, 12)
        return year, index + 1

    back = 0
    while True:
        for passed in range(spans - back, spans + 1)[:_CYCLE_MONTHS]:
            if day <= _FEBRUARY_DAYS:
                break
            day = min(day, days_in_month(*month_after(passed)))
        spans -= back
        found = days_of(*month_after(spans), day) * DAY_MS + time_ms + spans * fixed_ms
        if found <= value_ms:
            return max(found, start_ms)
        back = max((found - value_ms) // (months * 31 * DAY_MS + fixed_ms), 1)


def _months_between(start_ms: int, end_ms: int) -> int:
    (year, month, _), (end_year, end_month, _) = (
        date_of(at // DAY_MS) for at in (start_ms, end_ms)
    )
    return (end_year - year) * 12 + end_month - month


def _ms_of(type_: CqlType, value: bytes) -> int:
    if type_ == TIMEUUID:
        return units_of(value) // _UNITS_PER_MS
    return DATE.to_days(value) * DAY_MS if type_ == DATE else TIMESTAMP.to_ms(value)


def _floor(type_: CqlType, *, has_start: bool) -> Function:
    result = DATE if type_ == DATE else TIMESTAMP

    def run(values: Values, _: Context) -> bytes | None:
        if not all(values):
            return None
        value, amount = values[0] or b"", values[1] or b""
        duration = DURATION.parts(amount)
        if type_ == DATE and duration.nanoseconds:
            raise InvalidRequest(
                f"The floor on date values cannot be computed for the "
                f"{_shown(duration)} duration as precision is below 1 day"
            )
        start_ms = _ms_of(type_, values[2] or b"") if has_start else 0
        floored = floored_ms(_ms_of(type_, value), duration, start_ms)
        return (
            DATE.from_days(floored // DAY_MS) if type_ == DATE else TIMESTAMP.from_ms(floored)
        )

    types = (type_, DURATION, type_) if has_start else (type_, DURATION)
    return Function("floor", types, result, run)


def _floor_of_time(values: Values, _: Context) -> bytes | None:
    value, amount = values
    if not value or not amount:
        return None
    duration = DURATION.parts(amount)
    _check(duration)
    if duration.months or duration.days or duration.nanoseconds > DAY_NS:
        raise InvalidRequest(
            "For time values, the floor can only be computed for durations smaller that a day"
        )
    value_ns = TIME.to_ns(value)
    return TIME.from_ns(value_ns - value_ns % (duration.nanoseconds or 1))


FLOORS = {
    "floor": [
        *(
            _floor(type_, has_start=has_start)
            for type_ in (TIMESTAMP, TIMEUUID, DATE)
            for has_start in (False, True)
        ),
        Function("floor", (TIME, DURATION), TIME, _floor_of_time),
    ]
}

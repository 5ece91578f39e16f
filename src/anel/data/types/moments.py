"""The CQL types timestamp, date and time, and their calendar.

    timestamp    8 bytes: milliseconds since the Unix epoch, signed
    date         4 bytes: days, 2**31 is the Unix epoch, unsigned
    time         8 bytes: nanoseconds since midnight

Text without a time zone is read as UTC. The proleptic Gregorian calendar is used for all years,
so that every 64-bit timestamp can be written as text.

Source: native protocol v5, section 6; Cassandra's `TimestampSerializer`,
`SimpleDateSerializer` and `TimeSerializer`; Hinnant, "chrono-compatible low-level date
algorithms".
"""

import re
from collections.abc import Sequence
from struct import Struct

from anel.data.clustering import flip
from anel.data.types.cql_type import CqlType, Json
from anel.data.types.number import MARSHAL, int_to_text, shortened, wrong_json
from anel.data.types.text import quoted
from anel.data.types.zones import offset_ms
from anel.errors import InvalidRequest

DAY_MS = 86_400_000
DAY_NS = DAY_MS * 1_000_000
EPOCH_DAY = 1 << 31

_I64 = Struct(">q")
_U64 = Struct(">Q")
_U32 = Struct(">I")
_ERA_DAYS = 146_097  # 400 years.
_ERA_SHIFT = 719_468  # From the first of March of the year 0 to the Unix epoch.
_YEAR_MAX = 999_999_999  # Java's limit; later dates fit no type.

_DIGITS = re.compile(r"-?[0-9]{1,20}")
_YEAR = r"[0-9]{4}|[+-][0-9]{4,9}"
_DATE_ONLY = re.compile(f"({_YEAR})-([0-9]{{2}})-([0-9]{{2}})")
# With a time of day, the numbers may have any number of digits: 2013-9-22 7:05.
_DATE_AND_CLOCK = (
    f"({_YEAR}|[0-9]{{1,9}})-([0-9]{{1,9}})-([0-9]{{1,9}})"
    r"[ T]([0-9]{1,9}):([0-9]{1,9})(?::([0-9]{1,9})(?:\.([0-9]{0,9}))?)?"
)
_ZONE = (
    r"(?: ?([A-Za-z]{1,4}|(?:GMT)?[+-][0-9]{2}(?::?[0-9]{2})?"
    r"|[A-Za-z_]{1,30}(?:/[A-Za-z0-9_+-]{1,30}){1,2}))?"
)
_DATE_IN_ZONE = re.compile(_DATE_ONLY.pattern + _ZONE)
_TIMESTAMP = re.compile(_DATE_AND_CLOCK + _ZONE)
_TIME = re.compile(r"([0-9]{1,2}):([0-9]{1,2}):([0-9]{1,2})(?:\.([0-9]{1,9}))?")


def days_of(year: int, month: int, day: int) -> int:
    """Count the days from the Unix epoch to a date."""
    year -= month <= 2
    era, of_era = divmod(year, 400)
    of_year = (153 * ((month + 9) % 12) + 2) // 5 + day - 1
    return era * _ERA_DAYS + of_era * 365 + of_era // 4 - of_era // 100 + of_year - _ERA_SHIFT


def date_of(days: int) -> tuple[int, int, int]:
    """Return the year, month and day for a number of days since the Unix epoch."""
    era, day = divmod(days + _ERA_SHIFT, _ERA_DAYS)
    of_era = (day - day // 1460 + day // 36_524 - day // 146_096) // 365
    of_year = day - (365 * of_era + of_era // 4 - of_era // 100)
    part = (5 * of_year + 2) // 153
    month = part + 3 if part < 10 else part - 9
    year = of_era + era * 400 + (month <= 2)
    return year, month, of_year - (153 * part + 2) // 5 + 1


def days_in_month(year: int, month: int) -> int:
    """Return the number of days in a month."""
    return days_of(year + month // 12, month % 12 + 1, 1) - days_of(year, month, 1)


def date_text(days: int) -> str:
    """Write a date: 2024-02-29."""
    year, month, day = date_of(days)
    sign = "-" if year < 0 else "+" if year > 9999 else ""
    return f"{sign}{abs(year):04d}-{month:02d}-{day:02d}"


def timestamp_text(value_ms: int, separator: str = "T") -> str:
    """Write a timestamp: 2024-02-29T12:00:00.000Z."""
    days, rest = divmod(value_ms, DAY_MS)
    seconds, ms = divmod(rest, 1000)
    minutes, second = divmod(seconds, 60)
    hour, minute = divmod(minutes, 60)
    return f"{date_text(days)}{separator}{hour:02d}:{minute:02d}:{second:02d}.{ms:03d}Z"


def _matched(pattern: re.Pattern[str], text: str) -> Sequence[str]:
    found = pattern.fullmatch(text)
    if found is None:
        raise ValueError(text)
    return found.groups()


def _days_from(texts: Sequence[str], *, clips: bool = False) -> int:
    year, month, day = map(int, texts)
    if not 1 <= month <= 12 or not 1 <= day <= 31 or abs(year) > _YEAR_MAX:
        raise ValueError(texts)
    longest = days_in_month(year, month)
    if day > longest and not clips:
        raise ValueError(texts)
    return days_of(year, month, min(day, longest))


def _clock_ns(hour: str, minute: str, second: str | None, fraction: str | None) -> int:
    minutes, seconds = int(minute), int(second or 0)
    if minutes > 59 or seconds > 59:
        raise ValueError(minute)
    seconds += int(hour) * 3600 + minutes * 60
    return seconds * 1_000_000_000 + int((fraction or "0").ljust(9, "0"))


def _ms_from(text: str) -> int:
    """Parse a date with an optional time and zone into milliseconds since the epoch."""
    found = _TIMESTAMP.fullmatch(text)
    if found is not None:
        *date, hour, minute, second, fraction, zone = found.groups()
        of_day = _clock_ns(hour, minute, second, fraction)
        if of_day > DAY_NS:  # 24:00 is the end of the day.
            raise ValueError(text)
    else:
        *date, zone = _matched(_DATE_IN_ZONE, text)
        of_day = 0
    local_ms = _days_from(date, clips=True) * DAY_MS + of_day // 1_000_000
    return local_ms - offset_ms(zone, local_ms) if zone else local_ms


class _Moment(CqlType):
    """The base class of timestamp, date and time, whose values are written as strings."""

    constants: tuple[str, ...] = ("string", "integer")

    def literal(self, value: bytes) -> str:
        return quoted(self.to_text(value))

    def to_json(self, value: bytes) -> str:
        return f'"{self.to_text(value)}"'

    def from_json(self, value: Json) -> bytes:
        if not isinstance(value, str):
            raise wrong_json(value, f"a string representation of a {self.name} value")
        return self.from_text(value)


class TimestampType(_Moment):
    """The CQL type timestamp."""

    name = "timestamp"
    fixed_size = 8
    java_class = MARSHAL + "TimestampType"

    def check(self, value: bytes) -> None:
        """Accept 8 bytes or none."""
        if value and len(value) != 8:
            raise InvalidRequest(f"Expected 8 or 0 byte long for date ({len(value)})")

    def sort_key(self, value: bytes) -> bytes:
        """Return the bytes with the sign bit flipped, so that they sort in time order."""
        return b"\x01" + flip(value) if value else b"\0"

    def from_sort_key(self, data: bytes, at: int) -> tuple[bytes, int]:
        return (flip(data[at + 1 : at + 9]), at + 9) if data[at] else (b"", at + 1)

    def to_ms(self, value: bytes) -> int:
        """Return the milliseconds since the Unix epoch."""
        return int(_I64.unpack(value)[0])

    def from_ms(self, value_ms: int) -> bytes:
        """Write milliseconds since the Unix epoch.

        Raises:
            InvalidRequest: The value does not fit in 64 bits.
        """
        if not -(1 << 63) <= value_ms < 1 << 63:
            raise InvalidRequest(
                f"{shortened(int_to_text(value_ms))} ms is out of a timestamp's range"
            )
        return _I64.pack(value_ms)

    def to_text(self, value: bytes) -> str:
        """Return the timestamp as ISO 8601 text in UTC, such as 2024-02-29T12:00:00.000Z."""
        return timestamp_text(self.to_ms(value)) if value else ""

    def from_text(self, text: str) -> bytes:
        """Parse a date with an optional time and zone, or milliseconds since the epoch.

        The 31st of a shorter month is its last day, as in Cassandra.
        """
        if not text:
            return b""
        if _DIGITS.fullmatch(text):
            if not -(1 << 63) <= int(text) < 1 << 63:
                raise InvalidRequest(f"Unable to make long (for date) from: '{text}'")
            return _I64.pack(int(text))
        try:
            return self.from_ms(_ms_from(text))
        except ValueError:
            raise InvalidRequest(
                f"Unable to parse a date/time from '{shortened(text)}'"
            ) from None

    def to_json(self, value: bytes) -> str:
        """Return the timestamp as a JSON string, such as "2024-02-29 12:00:00.000Z"."""
        return f'"{timestamp_text(self.to_ms(value), " ") if value else ""}"'

    def from_json(self, value: Json) -> bytes:
        """Accept an integer of milliseconds since the epoch, or a string for `from_text`."""
        if isinstance(value, int) and not isinstance(value, bool):
            return self.from_ms(value)
        if not isinstance(value, str):
            raise wrong_json(
                value, "a long or a datestring representation of a timestamp value"
            )
        return self.from_text(value)


class _Unsigned(_Moment):
    """A date or time type whose bytes already sort correctly."""

    fixed_size: int

    def check(self, value: bytes) -> None:
        """Accept only values of exactly `fixed_size` bytes."""
        size = self.fixed_size
        if len(value) != size:
            raise InvalidRequest(f"Expected {size} byte long for {self.name} ({len(value)})")

    def sort_key(self, value: bytes) -> bytes:
        return value

    def from_sort_key(self, data: bytes, at: int) -> tuple[bytes, int]:
        end = at + self.fixed_size
        return data[at:end], end


class DateType(_Unsigned):
    """The CQL type date."""

    name = "date"
    fixed_size = 4
    java_class = MARSHAL + "SimpleDateType"

    def to_days(self, value: bytes) -> int:
        """Return the days since the Unix epoch."""
        return int(_U32.unpack(value)[0]) - EPOCH_DAY

    def from_days(self, days: int) -> bytes:
        """Write days since the Unix epoch.

        Raises:
            InvalidRequest: The value does not fit in 32 bits.
        """
        if not -EPOCH_DAY <= days < EPOCH_DAY:
            raise InvalidRequest(f"Day {days} is out of a date's range")
        return _U32.pack(days + EPOCH_DAY)

    def to_text(self, value: bytes) -> str:
        """Return the date as text, such as 2024-02-29."""
        return date_text(self.to_days(value))

    def from_text(self, text: str) -> bytes:
        """Read a date, or a raw count of days in which 2**31 is the Unix epoch."""
        if _DIGITS.fullmatch(text):
            if not 0 <= int(text) < 1 << 32:
                raise InvalidRequest(f"Unable to make unsigned int (for date) from: '{text}'")
            return _U32.pack(int(text))
        try:
            found = _matched(_DATE_ONLY, text)
            return self.from_days(_days_from(found))
        except ValueError:
            raise InvalidRequest(
                f"Unable to coerce '{shortened(text)}' to a formatted date (long)"
            ) from None


class TimeType(_Unsigned):
    """The CQL type time."""

    name = "time"
    fixed_size = 8
    java_class = MARSHAL + "TimeType"

    def to_ns(self, value: bytes) -> int:
        """Return the nanoseconds since midnight."""
        return int(_U64.unpack(value)[0])

    def from_ns(self, value_ns: int) -> bytes:
        """Encode nanoseconds since midnight as a time value, wrapping around at 24 hours."""
        return _U64.pack(value_ns % DAY_NS)

    def to_text(self, value: bytes) -> str:
        """Return the time of day as text, such as 12:00:00.000000000."""
        seconds, ns = divmod(self.to_ns(value) % DAY_NS, 1_000_000_000)
        minutes, second = divmod(seconds, 60)
        hour, minute = divmod(minutes, 60)
        return f"{hour:02d}:{minute:02d}:{second:02d}.{ns:09d}"

    def from_text(self, text: str) -> bytes:
        """Parse HH:MM:SS with an optional fraction, or nanoseconds since midnight."""
        if _DIGITS.fullmatch(text):
            if not 0 <= int(text) < DAY_NS:
                raise InvalidRequest(f"Unable to make long (for time) from: '{text}'")
            return _U64.pack(int(text))
        try:
            found = _matched(_TIME, text.strip())
            value_ns = _clock_ns(*found)
            if value_ns >= DAY_NS:
                raise ValueError(text)
            return _U64.pack(value_ns)
        except ValueError:
            raise InvalidRequest(
                f"(TimeType) Unable to coerce '{shortened(text)}' to a formatted time (long)"
            ) from None

"""The table of geo commands; `programs.types.geo` implements them."""

from anel.doors.resp.commands.data_command import data_command
from anel.doors.resp.declarations.command import ONE_KEY, SLOW_READ, TWO_KEYS, WRITE, StoredKeys

_UNITS = "M | KM | FT | MI"
_AREA = (
    "FROMMEMBER member | FROMLONLAT longitude latitude "
    f"BYRADIUS radius {_UNITS} | BYBOX width height {_UNITS} [ASC | DESC] [COUNT count [ANY]]"
)
_SHOWN = "[WITHCOORD] [WITHDIST] [WITHHASH]"
_OLD = f"radius {_UNITS} {_SHOWN} [COUNT count [ANY]] [ASC | DESC]"
_STORE = "[STORE key | STOREDIST key]"
_ANY_ORDER = "The order differs from Redis's among members at the same distance, and without `ASC`, `DESC` or `COUNT`."
_PER_PLACE = "O(N + log M) for N places around the area, M in all"
_MOVABLE = (*WRITE, "movablekeys")
_AFTER_CENTER, _AFTER_MEMBER = StoredKeys(options_at=6), StoredKeys(options_at=5)

COMMANDS = tuple(
    data_command("geo", *row)
    for row in (
        (
            "geoadd",
            "key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]",
            -5,
            WRITE,
            "3.2.0",
            "Add members with their places, or move them.",
            ONE_KEY,
            "",
            "O(N) for N members",
        ),
        (
            "geodist",
            f"key member1 member2 [{_UNITS}]",
            -4,
            SLOW_READ,
            "3.2.0",
            "Return the distance between two members.",
            ONE_KEY,
        ),
        (
            "geohash",
            "key [member ...]",
            -2,
            SLOW_READ,
            "3.2.0",
            "Return the places of members as geohashes.",
            ONE_KEY,
            "",
            "O(N) for N members",
        ),
        (
            "geopos",
            "key [member ...]",
            -2,
            SLOW_READ,
            "3.2.0",
            "Return the longitudes and latitudes of members.",
            ONE_KEY,
            "",
            "O(N) for N members",
        ),
        (
            "geosearch",
            f"key {_AREA} {_SHOWN}",
            -7,
            SLOW_READ,
            "6.2.0",
            "Return the members within a circle or rectangle.",
            ONE_KEY,
            _ANY_ORDER,
            _PER_PLACE,
        ),
        (
            "geosearchstore",
            f"destination source {_AREA} [STOREDIST]",
            -8,
            WRITE,
            "6.2.0",
            "Store the members within a circle or rectangle in another key.",
            TWO_KEYS,
            "",
            _PER_PLACE,
        ),
        (
            "georadius",
            f"key longitude latitude {_OLD} {_STORE}",
            -6,
            _MOVABLE,
            "3.2.0",
            "Return the members around a place, or store them; see GEOSEARCH.",
            _AFTER_CENTER,
            _ANY_ORDER,
            _PER_PLACE,
        ),
        (
            "georadius_ro",
            f"key longitude latitude {_OLD}",
            -6,
            SLOW_READ,
            "3.2.10",
            "Return the members around a place; see GEOSEARCH.",
            ONE_KEY,
            _ANY_ORDER,
            _PER_PLACE,
        ),
        (
            "georadiusbymember",
            f"key member {_OLD} {_STORE}",
            -5,
            _MOVABLE,
            "3.2.0",
            "Return the members around another, or store them; see GEOSEARCH.",
            _AFTER_MEMBER,
            _ANY_ORDER,
            _PER_PLACE,
        ),
        (
            "georadiusbymember_ro",
            f"key member {_OLD}",
            -5,
            SLOW_READ,
            "3.2.10",
            "Return the members around another; see GEOSEARCH.",
            ONE_KEY,
            _ANY_ORDER,
            _PER_PLACE,
        ),
    )
)

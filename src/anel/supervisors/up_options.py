"""The options of `anel up`, and a parser for them that imports nothing.

click takes 70 ms to import, a quarter of the time in which a ring should be up, so `anel up`
with well-formed options never loads it. Anything that this parser does not understand, such as
--help or a mistake, is left to the click command in anel.cli.commands, which takes the same
options.
"""

DATA_DEFAULT = "./data"
SETTINGS_FILE = "settings.toml"  # In the data folder: the default of --config.
DURABILITIES = ("group", "periodic", "none")
ROUTINGS = ("one-hop", "chord")
GROUP_LAYOUTS = ("per-set", "per-primary")
REDIS_DATABASE_0 = ("spread", "single")
REDIS_GROUPS = ("many", "one")
NODES_DEFAULT = 3
NODES_MAX = 100  # Ports are given out in steps of 100.
BITS_MIN, BITS_MAX = 3, 14  # With more bits than a leaf number has, tokens would split leaves.
OFFSET_MAX = 50_000  # 9042 + 50,000 + 100 nodes is still a port.


class UpOptions:
    """The options of `anel up`; None for those that were not given."""

    __slots__ = (
        "bits",
        "capacity",
        "check",
        "config",
        "console_writes",
        "data",
        "datacenters",
        "detach",
        "durability",
        "faults",
        "functions",
        "group_layout",
        "in_process",
        "json",
        "node_ids",
        "nodes",
        "own_addresses",
        "port_offset",
        "protocols",
        "racks",
        "redis_database_0",
        "redis_groups",
        "replication",
        "routing",
        "settings",
    )

    def __init__(self) -> None:
        self.nodes: int | None = None
        self.group_layout: str | None = None
        self.redis_database_0: str | None = None
        self.redis_groups: str | None = None
        self.bits: int | None = None
        self.node_ids: str | None = None
        self.capacity: str | None = None
        self.data = DATA_DEFAULT
        self.config: str | None = None
        self.durability: str | None = None
        self.routing: str | None = None
        self.datacenters: int | None = None
        self.racks: int | None = None
        self.replication: int | None = None
        self.port_offset: int | None = None
        self.protocols: str | None = None
        self.functions: str | None = None
        self.own_addresses = False
        self.console_writes = False
        self.faults = False
        self.in_process = False
        self.detach = False
        self.json = False
        self.check = False
        # What `config` sets for each node that it names, and under None for all others.
        self.settings: dict[int | None, dict[str, object]] = {}


_FLAGS = {
    "--own-addresses": "own_addresses",
    "--console-writes": "console_writes",
    "--faults": "faults",
    "--in-process": "in_process",
    "--detach": "detach",
    "--json": "json",
    "--check": "check",
}
_VALUES = {
    "--nodes": "nodes",
    "--group-layout": "group_layout",
    "--redis-database-0": "redis_database_0",
    "--redis-groups": "redis_groups",
    "--bits": "bits",
    "--node-ids": "node_ids",
    "--capacity": "capacity",
    "--config": "config",
    "--data": "data",
    "--durability": "durability",
    "--routing": "routing",
    "--datacenters": "datacenters",
    "--racks": "racks",
    "--replication": "replication",
    "--port-offset": "port_offset",
    "--protocols": "protocols",
    "--functions": "functions",
}
_CHOICES = {
    "group_layout": GROUP_LAYOUTS,
    "redis_database_0": REDIS_DATABASE_0,
    "redis_groups": REDIS_GROUPS,
    "durability": DURABILITIES,
    "routing": ROUTINGS,
}
_BOUNDS = {
    "bits": (BITS_MIN, BITS_MAX),
    "nodes": (1, NODES_MAX),
    "datacenters": (1, NODES_MAX),
    "racks": (1, NODES_MAX),
    "replication": (1, NODES_MAX),
    "port_offset": (0, OFFSET_MAX),
}


def read(arguments: list[str]) -> UpOptions | None:
    """Parse the arguments after `anel up`; return None to leave them to click."""
    options = UpOptions()
    rest = list(arguments)
    while rest:
        name, equals, value = rest.pop(0).partition("=")
        if name in _FLAGS and not equals:
            setattr(options, _FLAGS[name], True)
        elif name in _VALUES:
            if not equals:
                if not rest:
                    return None
                value = rest.pop(0)
            if not _set(options, _VALUES[name], value):
                return None
        else:
            return None
    return options


def _set(options: UpOptions, name: str, text: str) -> bool:
    if name in _BOUNDS:
        least, most = _BOUNDS[name]
        if not (text.isascii() and text.isdecimal() and least <= int(text) <= most):
            return False
        setattr(options, name, int(text))
        return True
    if text not in _CHOICES.get(name, (text,)):
        return False
    setattr(options, name, text)
    return bool(text)

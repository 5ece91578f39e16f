"""The settings of one node: read from a TOML file and `ANEL_...` variables, and checked.

    defaults  <-  anel.toml  <-  ANEL_DATA, ANEL_LISTEN_RESP, ANEL_LIMITS_READ_TIMEOUT_MS ...

Whatever is wrong or unknown is refused with the path of the setting and what it accepts:
nothing is ignored silently. Every setting is described in default.toml.
"""

from anel.config.functions import FunctionConfig
from anel.config.loading import (
    check,
    check_functions,
    from_settings,
    load,
    load_functions,
    read_settings,
    setting_paths,
    variable_of,
)
from anel.config.settings import (
    ANYWHERE,
    OFF,
    OPERATOR_SOCKET,
    S3_SCHEME,
    Aws,
    Backup,
    Console,
    Declare,
    Durability,
    GroupLayout,
    InitialMember,
    Kafka,
    Limits,
    NodeConfig,
    Passwords,
    RedisDatabase0,
    RedisGroups,
    Resp,
    Routing,
    Strict,
    Tls,
    TokenLayout,
    default_text,
    is_loopback,
    parse_address,
)

__all__ = [
    "ANYWHERE",
    "OFF",
    "OPERATOR_SOCKET",
    "S3_SCHEME",
    "Aws",
    "Backup",
    "Console",
    "Declare",
    "Durability",
    "FunctionConfig",
    "GroupLayout",
    "InitialMember",
    "Kafka",
    "Limits",
    "NodeConfig",
    "Passwords",
    "RedisDatabase0",
    "RedisGroups",
    "Resp",
    "Routing",
    "Strict",
    "Tls",
    "TokenLayout",
    "check",
    "check_functions",
    "default_text",
    "from_settings",
    "is_loopback",
    "load",
    "load_functions",
    "parse_address",
    "read_settings",
    "setting_paths",
    "variable_of",
]

"""Builds the command that starts a function's process, and checks handlers before startup."""

import json
import os
import subprocess
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryFile

from anel.config import FunctionConfig
from anel.limits import FUNCTION_IMPORT_S_MAX, FUNCTION_PAYLOAD_BYTES_MAX, MIB
from anel.printable import printable
from anel.system import in_child, resources
from anel.system.children import ESSENTIAL_VARIABLES

_CHILD = str(Path(__file__).with_name("child.py"))
_CHECK_ENDPOINT = "http://127.0.0.1:4566"  # Never reached: a check ends before it connects.
_CHECKS_AT_ONCE = 4
_TRACEBACK_BYTES_MAX = 16_384


def command(mode: str, name: str, config: FunctionConfig, **descriptors: int) -> list[str]:
    """Return the command line of `child.py`."""
    settings = {
        "name": name,
        "arn": arn_of(name, config),
        "handler": config.handler,
        "folder": config.folder,
        "memory_mb": config.memory_mb,
        "allocated_bytes_max": _allocated_bytes_max(config),
        "timeout_s": config.timeout_s,
        "payload_bytes_max": FUNCTION_PAYLOAD_BYTES_MAX,
        "in_child": in_child.__file__,
        **descriptors,
    }
    return [config.python, "-u", _CHILD, mode, json.dumps(settings)]


def _allocated_bytes_max(config: FunctionConfig) -> int:
    """Return the size at which the allocations of a handler's process fail.

    The node measures resident memory periodically. This stops a sudden leak in between, and leaves
    room for stacks and arenas that are reserved but never touched.
    """
    allowed_bytes = config.memory_mb * MIB
    spare_bytes = allowed_bytes + 2_048 * MIB
    if resources.is_killed_as_group():  # The kernel would kill the node with the handler.
        spare_bytes = min(spare_bytes, resources.memory_bytes() // 4)
    return allowed_bytes + spare_bytes


def arn_of(name: str, config: FunctionConfig) -> str:
    return f"arn:aws:lambda:{config.region}:000000000000:function:{name}"


def environment(
    name: str, config: FunctionConfig, endpoint: Mapping[str, str]
) -> dict[str, str]:
    """Return a function's environment, which points AWS's SDKs at the ring, not at AWS."""
    return {
        **{each: os.environ[each] for each in ESSENTIAL_VARIABLES if each in os.environ},
        "TZ": "UTC",
        "PYTHONIOENCODING": "utf-8:backslashreplace",
        "AWS_REGION": config.region,
        "AWS_DEFAULT_REGION": config.region,
        "AWS_ACCESS_KEY_ID": "anel",
        "AWS_SECRET_ACCESS_KEY": "anel",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_LAMBDA_FUNCTION_NAME": name,
        "AWS_LAMBDA_FUNCTION_VERSION": "$LATEST",
        "AWS_LAMBDA_FUNCTION_MEMORY_SIZE": str(config.memory_mb),
        "AWS_LAMBDA_INITIALIZATION_TYPE": "on-demand",
        "AWS_LAMBDA_LOG_GROUP_NAME": f"/aws/lambda/{name}",
        "LAMBDA_TASK_ROOT": config.folder,
        "_HANDLER": config.handler,
        **endpoint,
        **config.environment,
    }


def import_errors(functions: Mapping[str, FunctionConfig]) -> str:
    """Import each handler in a process of its own; return a report on those that fail.

    Raises:
        ConfigurationError: A function's filters are wrong.
    """
    for name, config in functions.items():
        if config.filters:
            from anel.functions.function import parse_filters  # Slow to import.

            parse_filters(name, config)
    with ThreadPoolExecutor(_CHECKS_AT_ONCE) as pool:
        problems = list(pool.map(_import_error, functions, functions.values()))
    return "\n".join(
        f"the function {name} cannot import {config.handler} from {config.folder}:\n"
        + "\n".join(f"    {printable(line)}" for line in problem.splitlines())
        for (name, config), problem in zip(functions.items(), problems, strict=True)
        if problem
    )


def _import_error(name: str, config: FunctionConfig) -> str:
    with TemporaryFile() as output:  # A pipe would stay open in the handler's own children.
        try:
            status = subprocess.run(
                command("check", name, config),
                cwd=config.folder,
                env=environment(name, config, {"AWS_ENDPOINT_URL": _CHECK_ENDPOINT}),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                timeout=FUNCTION_IMPORT_S_MAX,
                check=False,
            ).returncode
        except OSError as error:
            return f"{error.filename}: {error.strerror}"
        except subprocess.TimeoutExpired:
            return f"the import has not ended after {FUNCTION_IMPORT_S_MAX} s"
        if status == 0:
            return ""
        output.seek(max(0, output.seek(0, os.SEEK_END) - _TRACEBACK_BYTES_MAX))
        printed = output.read().decode(errors="replace").strip()
        return printed or f"its process ended with the status {status}"

"""Compiles a C file into a library for LD_PRELOAD."""

import subprocess
from pathlib import Path

_FLAGS = ("-std=c23", "-Wall", "-Wextra", "-Werror", "-O", "-shared", "-fPIC")


def compile_shim(source: Path, library: Path) -> None:
    subprocess.run(["cc", *_FLAGS, "-o", library, source], check=True)

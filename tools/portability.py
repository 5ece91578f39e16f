"""Keep what differs between Linux, macOS and Windows inside `anel.system`.

* Nothing else asks which system it runs on, or uses what only Linux has.
* Nothing else imports a module that Windows lacks, or makes a call that it lacks. Code that only
  servers run (`SERVERS_ONLY`) may make the calls of POSIX.
* Code that handles stores, keys and backups (`KEEPS_DATA`) asks about files through
  `anel.system.paths`, because `pathlib` takes errors for absence, and more of them in each Python.

Each complaint says what to use instead.
"""

import ast
import re
import sys
from collections.abc import Iterator

from tools.determinism import dotted
from tools.source import ROOT, Complaint, Source

PACKAGE = "src/anel/system/"
# These never run on Windows: `anel.cli.windows` refuses their commands there.
SERVERS_ONLY = (
    "src/anel/chaos/",
    "src/anel/cli/backup/",
    "src/anel/cli/files/seed.py",
    "src/anel/cli/local/",
    "src/anel/cli/machine/",
    "src/anel/runtime/process.py",
    "src/anel/runtime/service_manager.py",
    "src/anel/runtime/standby.py",
    "src/anel/supervisors/",
)
KEEPS_DATA = tuple(
    f"src/anel/{each}"
    for each in (
        "backup/",
        "cli/admin/certs.py",
        "cli/backup/",
        "cli/local/up.py",
        "cli/machine/",
        "cli/setup/",
        "runtime/",
        "security/",
        "storage/",
        "supervisors/",
    )
)
HIDING_ERRORS = {
    "exists",
    "lexists",
    "is_dir",
    "isdir",
    "is_file",
    "isfile",
    "is_symlink",
    "islink",
    "glob",
    "rglob",
}
_ADD = "add a function to anel.system that also works on macOS and Windows"

# Patterns of names, keyword arguments (with their =) and paths; and what to use instead.
NOWHERE = {
    r"sys\.platform|os\.name|platform\.system": "use IS_LINUX, IS_MACOS or IS_WINDOWS of anel.system",
    r"import fcntl": "use anel.system.files",
    r"import resource": "use anel.system.open_files or anel.system.processes",
    r"import (psutil|pwd|grp|termios|msvcrt|_winapi)": _ADD,
    r"/(proc|sys)/\w*": f"use anel.system.processes or anel.system.resources, or {_ADD}",
    r"os\.(sched_\w+|sysconf)": "use anel.system.resources",
    r"os\.posix_fallocate": "use anel.system.files.allocate",
    r"os\.fdatasync": "use anel.system.files.sync_data",
    r"os\.(posix_fadvise|pipe2|memfd_create|pidfd_open|eventfd|splice|O_TMPFILE|O_DIRECT)": _ADD,
    r"socket\.(SO_REUSE\w+|TCP_(KEEP\w+|USER_TIMEOUT|CORK|QUICKACK|INFO))": "use anel.system.sockets",
    r"select\.(poll|epoll)": "use anel.system.sockets.is_readable, or selectors",
    r"time\.CLOCK_\w+": "use anel.system.clocks",
}
POSIX = {
    r"os\.(pread|pwrite)": "use read_at or write_at of anel.system.files",
    r"os\.O_CLOEXEC": "leave it out: anel.system.files.open_descriptor implies it",
    r"os\.O_DIRECTORY": "use anel.system.files.sync_folder",
    r"os\.statvfs": "use shutil.disk_usage",
    r"os\.killpg|signal\.SIG(KILL|STOP|CONT)|(pass_fds|start_new_session|preexec_fn)=": "use anel.system.children",
    r"signal\.(setitimer|alarm|pthread_\w+|SIG(ALRM|VTALRM|PROF))": "use anel.system.alarms",
    r"socket\.AF_UNIX": "use anel.system.sockets.unix_socket",
    r"os\.(fork|setsid|posix_spawn|get[eu]+id|chown|fchmod|nice|uname|getloadavg|set_blocking)"
    r"|signal\.SIG(HUP|CHLD|PIPE|QUIT|USR\d)|socket\.MSG_(DONTWAIT|NOSIGNAL)": _ADD,
}
# Only the modules that match are parsed, which saves seconds.
_SUSPECT = re.compile(
    r"(import|from) (os|sys|signal|socket|select|time|subprocess|platform|fcntl|resource|psutil"
    r"|pwd|grp|termios|msvcrt|_winapi)\b|/proc/|/sys/"
    rf"|\.({'|'.join(HIDING_ERRORS)})\b"
)


def uses(node: ast.AST) -> Iterator[str]:
    """Yield what a node of the syntax tree uses, as the patterns spell it."""
    match node:
        case ast.Import(names=names):
            yield from (f"import {each.name}" for each in names)
        case ast.ImportFrom(module=module, names=names):
            yield f"import {module}"
            yield from (f"{module}.{each.name}" for each in names)
        case ast.Attribute():
            yield dotted(node)
        case ast.keyword(arg=name):
            yield f"{name}="
        case ast.Constant(value=str(text)) if found := re.match(r"/\w+/\w*", text):
            yield found[0]


def _hiding_errors(node: ast.AST) -> str:
    match node:
        case ast.Call(func=ast.Attribute(attr=name, value=owner)) if dotted(owner) != "paths":
            return name * (name in HIDING_ERRORS)
        case ast.Attribute(attr=name, value=owner) if dotted(owner) in ("Path", "os.path"):
            return name * (name in HIDING_ERRORS)
    return ""


def complaints(source: Source) -> Iterator[Complaint]:
    """Yield the uses in a module of what belongs in `anel.system`."""
    if source.path.startswith(PACKAGE):
        return
    rules = NOWHERE if source.path.startswith(SERVERS_ONLY) else NOWHERE | POSIX
    any_rule = re.compile("|".join(rules))
    for node in ast.walk(source.tree):
        if source.path.startswith(KEEPS_DATA) and (name := _hiding_errors(node)):
            yield source.complain(node, f"`{name}` hides errors: use anel.system.paths")
        for use in filter(any_rule.fullmatch, uses(node)):
            advice = next(text for rule, text in rules.items() if re.fullmatch(rule, use))
            yield source.complain(node, f"`{use}` is not portable: {advice}")


def all_complaints() -> list[str]:
    """Return the complaints about the whole package."""
    texts = {path: path.read_text("utf-8") for path in (ROOT / "src").rglob("*.py")}
    suspects = (
        Source.parse(path.relative_to(ROOT).as_posix(), text)
        for path, text in texts.items()
        if _SUSPECT.search(text)
    )
    return [
        str(each) for each in sorted(it for source in suspects for it in complaints(source))
    ]


if __name__ == "__main__":
    sys.exit("\n".join(all_complaints()) or None)

"""What the doors share when they compare their things with a declaration."""

from collections.abc import Mapping

from anel.data.size_limits import Limit, Limitable, LimitChange, limit_of
from anel.doors.kit.backend import Backend
from anel.doors.kit.door import Difference

_SHOWN_CHARS_MAX = 40  # A longer value, such as a policy, would fill the status.


def changed_values(
    present: Mapping[str, object], declared: Mapping[str, object]
) -> dict[str, str]:
    """Describe each declared setting that has another value, by its name."""
    texts = {}
    for name, value in declared.items():
        if (found := present.get(name, "")) != value:
            old, new = (str(each) or "unset" for each in (found, value))
            is_long = max(len(old), len(new)) > _SHOWN_CHARS_MAX
            texts[name] = f"it has another {name}" if is_long else f"{name} is {old}, not {new}"
    return texts


def limit_differences(change: LimitChange, backend: Backend) -> list[Difference]:
    table = backend.table(*change.kind.table)
    limit = limit_of(table, change.name) if table else Limit()
    if limit == (change.size_bytes, change.policy):
        return []
    text = f"it is {_exact(limit.size_bytes)}" if limit.size_bytes else "there is none"
    command = f"anel limit {change.kind} {change.name} {_exact(change.size_bytes or 0)}"
    if change.kind is Limitable.DATABASE:
        text += f", and the policy is {limit.policy}"
        command += f" --policy {change.policy}"
    return [Difference(text, f"run `{command}`")]


def _exact(size_bytes: int) -> str:
    for shift, unit in ((30, "GiB"), (20, "MiB"), (10, "KiB")):
        if size_bytes and size_bytes % (1 << shift) == 0:
            return f"{size_bytes >> shift}{unit}"
    return str(size_bytes)

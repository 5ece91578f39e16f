"""Small applications on a ring, each with its own README and one command."""

import sys
from types import TracebackType

_usual_hook = sys.excepthook


def _report(
    kind: type[BaseException], error: BaseException, trace: TracebackType | None
) -> None:
    """Print no traceback for Ctrl-C. The example's `with` blocks have cleaned up by then."""
    if not issubclass(kind, KeyboardInterrupt):
        _usual_hook(kind, error, trace)


sys.excepthook = _report

"""Redis's commands, compared with redis-server."""

from tests.comparison.rings import Kind
from tests.comparison.run import Run


def runs_on(kind: Kind) -> bool:
    return True


def compare(run: Run) -> int:
    with run.clients(0) as clients:
        return int(clients.redis().ping())

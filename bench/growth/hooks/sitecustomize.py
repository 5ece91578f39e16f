"""Puts a node's periodic jobs under the benchmark's control, so that each is measured alone.

Python runs this file at its start if the folder is on PYTHONPATH. The scrub is turned off, and so are
the sweeps that only time makes due. RocksDB's buffers and levels are made smaller, or N would fit into
memory and cost no compaction at all. The folder that GROWTH_ORDERS names has these files::

    purge    a purge runs when this was touched
    compact  each store is compacted when this was touched
    sweep    the sweeper of the objects' parts takes a turn and removes this; if it has any text,
             the sweep is hurried as by `anel reclaim`
    stalls   the CPU milliseconds of each long turn of a node's event loop
    ended    the process id of each node that has ended, and all the bytes that it had sent
"""

import os
import sys
import time
from pathlib import Path
from typing import Any

_TICK_MS = 25  # A stall is overestimated by at most this much.
_ORDERS_MS = 500
_SHRINKAGE = 8
_PARITY_PERIOD_S = 0.5  # Or the next event would pay for this one's tables.
_SIZES = ("write_buffer_size", "target_file_size_base", "max_bytes_for_level_base")


def _shrink_store() -> None:
    from anel.storage import rocks_options

    usual = rocks_options.compaction_options

    def shrunk(*arguments: Any) -> dict[str, str]:
        options = usual(*arguments)
        return options | {name: str(int(options[name]) // _SHRINKAGE) for name in _SIZES}

    rocks_options.compaction_options = shrunk  # Before other modules import these.
    rocks_options.LOGS_BYTES_MAX //= _SHRINKAGE


def _control_side_files() -> None:
    """Hurry the parity, and turn off the scrub's pass over the files."""
    from anel.storage.integrity import file_scrub, side_files

    side_files.PARITY_PERIOD_S = _PARITY_PERIOD_S
    _replace(file_scrub.FileScrub, "work", lambda _: False)


def _report_sent_at_end(orders: Path) -> None:
    from anel.runtime.net.transport import Transport

    usual = Transport.close

    def close(transport: Transport) -> None:
        with (orders / "ended").open("a") as ended:
            print(os.getpid(), transport.bytes_sent, file=ended)
        usual(transport)

    _replace(Transport, "close", close)


def _replace(owner: type, name: str, hook: object) -> None:
    assert hasattr(owner, name), name
    setattr(owner, name, hook)


def _install(orders: Path) -> None:
    from anel.doors.kit.parts.sweeper import Sweeper
    from anel.doors.kit.ring import is_first_alive, spawn
    from anel.repair.purging import LAG_US, Purging
    from anel.storage.upkeep import Upkeep

    def is_purge_due(_: Purging, last_instant: int) -> bool:
        ordered_us = (orders / "purge").stat().st_mtime_ns // 1000
        return last_instant < ordered_us <= time.time_ns() // 1000 - LAG_US

    def start(sweeper: Any) -> None:
        backend = sweeper._store.backend

        def tick(before_s: float) -> None:
            now_s = time.thread_time()
            if (used_ms := (now_s - before_s) * 1000) > _TICK_MS:
                with (orders / "stalls").open("a") as stalls:
                    print(used_ms, file=stalls)
            backend.set_timer(_TICK_MS, lambda: tick(now_s))

        def is_due() -> bool:
            pace = sweeper._pace
            pace._asked_ms = backend.now_ms()
            return bool(pace.claim_sweep())

        async def sweep() -> None:
            if not is_first_alive(backend):
                is_due()  # That passes its credit on.
            elif (order := orders / "sweep").exists():
                if is_due() or order.read_text():
                    await sweeper.sweep()
                order.unlink()

        compacted_ns = time.time_ns()

        def look(_: object = None) -> None:
            nonlocal compacted_ns
            if (orders / "compact").stat().st_mtime_ns > compacted_ns:
                compacted_ns = time.time_ns()
                backend._node.store.compact()
            backend.set_timer(_ORDERS_MS, lambda: spawn(sweep, look))

        if not sweeper._store.shares_equal_parts:  # That of objects, not that of files.
            backend.set_timer(_TICK_MS, lambda: tick(time.thread_time()))
            look()

    _replace(Upkeep, "_begin_scrub", lambda _: False)
    _replace(Purging, "_is_due", is_purge_due)
    _replace(Sweeper, "start", start)


if __name__ == "sitecustomize" and any("node_shell" in word for word in sys.orig_argv):
    _shrink_store()
    _control_side_files()
    _report_sent_at_end(_orders := Path(os.environ["GROWTH_ORDERS"]))
    _install(_orders)

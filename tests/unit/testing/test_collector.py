"""Under test: anel.testing.collector: garbage is collected, but in no thread that allocates."""

import gc
import threading

from anel.testing.collector import collector


def test_finalizers_run_in_the_collectors_thread_until_the_last_user_has_gone():
    threads = set()

    class Cycle:
        def __init__(self):
            self.itself = self

        def __del__(self):
            threads.add(threading.current_thread().name)

    before = gc.get_threshold()
    try:
        for user in ("first", "second"):
            collector.acquire(user)
        collector.release("first")
        while not threads:
            Cycle()
        assert threads == {"anel collector"}
    finally:
        collector.release("second")
    assert gc.get_threshold() == before

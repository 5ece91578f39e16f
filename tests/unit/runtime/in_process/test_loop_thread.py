"""Under test: anel.runtime.in_process.loop_thread: what is waited for on a loop in a thread of its own."""

from collections.abc import Iterator
from concurrent.futures import Future

import pytest

from anel.runtime.in_process.loop_thread import TIMEOUT_SECONDS, LoopThread


@pytest.fixture
def thread() -> Iterator[LoopThread]:
    thread = LoopThread("test")
    yield thread
    thread.close()


def test_a_wait_longer_than_a_step_may_take_ends_with_an_answer(
    thread: LoopThread, monkeypatch: pytest.MonkeyPatch
) -> None:
    timeouts: list[float | None] = []
    result = Future.result

    def noted(future: Future[bool], timeout: float | None = None) -> bool:
        timeouts.append(timeout)
        return result(future, timeout)

    monkeypatch.setattr(Future, "result", noted)
    assert not thread.until(lambda: False, 0.01)
    assert timeouts == [TIMEOUT_SECONDS + 0.01]

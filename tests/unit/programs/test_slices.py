"""A function runs in slices, with other callbacks between them."""

from anel.programs.slices import Slices


class Timers:
    """Holds the one timer that is set."""

    def __init__(self):
        self.due = None

    def set_timer(self, delay_ms, callback):
        self.due = callback
        return self

    def cancel(self):
        self.due = None

    def fire(self):
        due, self.due = self.due, None
        due()


def test_each_callback_runs_one_slice_and_the_last_delivers_the_result():
    timers, seen, results = Timers(), [], []

    def work(pause):
        for number in range(2):
            seen.append(number)
            pause()
        return "result"

    Slices(timers, work, results.append)
    for expected in ([], [0], [0, 1]):
        assert (seen, results) == (expected, [])
        timers.fire()
    assert (results, timers.due) == (["result"], None)


def test_an_exception_is_delivered_instead_of_a_result():
    timers, results = Timers(), []
    Slices(timers, lambda pause: 1 / 0, results.append)
    timers.fire()
    assert [type(result) for result in results] == [ZeroDivisionError]


def test_cancelled_work_is_unwound_and_delivers_nothing():
    timers, seen = Timers(), []

    def work(pause):
        try:
            pause()
            seen.append("went on")
        finally:
            seen.append("unwound")

    slices = Slices(timers, work, seen.append)
    timers.fire()
    slices.cancel()
    assert (seen, timers.due) == (["unwound"], None)

"""A window grows only on a long round trip without a queue."""

from anel.internode.window import WINDOW_BYTES_MAX, Window
from anel.limits import KIB

PAGE, MS = 64 * KIB, 1_000_000


def round_trip(window, took_ms):
    """Fill the window and have it answered, page by page; return how many pages it held."""
    pages = 0
    while window.has_room:
        window.sent(PAGE)
        pages += 1
    for _ in range(pages):
        window.answered(took_ms * MS, PAGE)
    return pages


def test_a_fast_network_gets_one_page_at_a_time():
    window = Window(PAGE)
    assert {round_trip(window, 2) for _ in range(20)} == {1}


def test_a_long_round_trip_opens_the_window_up_to_its_bound():
    window = Window(PAGE)
    assert max(round_trip(window, 150) for _ in range(20)) == WINDOW_BYTES_MAX // PAGE


def test_a_queue_halves_the_window_and_a_loss_closes_it():
    window = Window(PAGE)
    for _ in range(20):
        round_trip(window, 30)
    assert [round_trip(window, 200) for _ in range(3)] == [128, 64, 32]
    window.sent(PAGE)
    window.lost()
    assert round_trip(window, 30) == 1

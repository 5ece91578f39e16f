"""examples/orders and the walk's section on messages print what their pages show."""

import re
from contextlib import closing
from pathlib import Path

import pytest

from examples.orders import __main__ as day
from examples.orders import order_book, styles
from tests.clients.kit.installing import install_python

FOLDER = Path(day.__file__).parent


def test_the_replay_equals_the_live_state_and_quix_counts_the_windows(tmp_path, capfd):
    programs = install_python(FOLDER / "requirements.txt", tmp_path)
    day.main(["--quix", str(programs / "python")])
    shown = re.findall(r"```text\n(.*?)```", (FOLDER / "README.md").read_text(), re.DOTALL)[0]
    assert capfd.readouterr().out == shown


def test_a_new_book_knows_the_past_and_refuses_what_contradicts_it(anel_kafka):
    anel_kafka.create_topic(order_book.TOPIC, order_book.PARTITIONS, {"retention.ms": -1})
    with closing(order_book.OrderBook(anel_kafka.bootstrap_servers)) as book:
        anel_kafka.fail("Produce", after=True)
        book.record(1, "1", "placed", product="book")
        book.record(2, "1", "cancelled")
    with (
        closing(order_book.OrderBook(anel_kafka.bootstrap_servers)) as book,
        pytest.raises(ValueError, match="order 1 is cancelled, and cannot be paid"),
    ):
        book.record(3, "1", "paid")
    assert len(anel_kafka.records(order_book.TOPIC)) == 2


def test_each_style_loses_what_the_walk_says(capsys):
    styles.main([])
    walk = (FOLDER.parents[1] / "docs/course/walk.md").read_text(encoding="utf-8")
    table = capsys.readouterr().out.split("\n\n")[1]
    assert f"examples.orders.styles --data data\n{table}\n```" in walk

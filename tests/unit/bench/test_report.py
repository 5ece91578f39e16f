"""Under test: bench.report, which must say of a figure whether it reaches its aim."""

from pathlib import Path
from typing import Any

import pytest

from bench import aims, peers, report
from bench.servers import Server


def load(copies: int, durability: str, operation: str, cpu_us: float) -> dict[str, Any]:
    return {
        "copies": copies,
        "durability": durability,
        "operation": operation,
        "connections": 64,
        "pipeline": 1,
        "ops_per_s": 10_000.0,
        "p50_us": 500.0,
        "p99_us": 1500.0,
        "cpu_us": cpu_us,
        "peer": {"cpu_us": 6.0},
        "resident_mb": 45.0,
    }


@pytest.fixture
def run() -> dict[str, Any]:
    """Make a run in which every aim is just reached."""
    loads = [
        load(copies, durability, operation, 20.0)
        for copies in (1, 3)
        for durability in ("periodic", "group")
        for operation in ("SET", "GET")
    ]
    size = {"keys": 1000, "SET": loads[0], "GET": loads[1], "resident_mb": 41.0}
    return {
        "setting": {
            "release": "0.1",
            "commit": "c0ffee",
            "changed": False,
            "at": "2026-11-23T18:00:00Z",
            "python": "3.13.0",
            "processor": "some",
            "cpus": 2,
        },
        "load_average": 0.5,
        "redis": loads,
        "sizes": [size],
        "cql": [
            load(copies, "periodic", operation, float(bound))
            | {"peer": {"cpu_us": bound * aims.CQL_RATIOS[operation]}}
            for (copies, operation), bound in aims.CQL_BOUNDS.items()
        ],
        "conditional": [
            load(3, "group", "CAS", 60.0)
            | {"what": "SET XX", "ratio": 1.5, "alone_us": 4_000.0}
        ],
        "starts": [
            *(start(report.ONE_NODE, seconds) for seconds in (0.3, 0.2, 0.4)),
            start(report.FIVE_NODES, 1.0),
            start(report.PEER, 9.0),
        ],
    }


def start(what: str, seconds: float) -> dict[str, Any]:
    return {"what": what, "seconds": seconds, "resident_mb": 50.0}


@pytest.fixture
def page(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """Put the page and the history where the test can write them."""
    page = tmp_path / "README.md"
    page.write_text(f"# Words\n\n{report.BEGIN}\nold\n{report.END}\nafter\n")
    monkeypatch.setattr(report, "PAGE", page)
    monkeypatch.setattr(report, "HISTORY", tmp_path / "history.jsonl")
    return page


def kept(run: dict[str, Any]) -> dict[str, Any]:
    """Keep a run, and read back the latest of each part."""
    report.keep(run)
    return report.latest(report.TABLES)


def test_the_history_keeps_only_the_latest_results_of_each_part(page):
    report.keep({"setting": "first", "redis": [1], "cql": [1]})
    report.keep({"setting": "second", "redis": [2]})
    report.keep({"setting": "third", "redis": [3]})
    assert len(report.HISTORY.read_text().splitlines()) == 2
    made = {"redis": "third", "cql": "first"}
    assert report.latest(made) == {"redis": [3], "cql": [1], "made": made}


def missed(run: dict[str, Any]) -> list[str]:
    return [what for what, _, _, reached in aims.aims(run) if not reached]


def test_aims_that_are_just_reached_are_reached(run: dict[str, Any]) -> None:
    assert len(list(aims.aims(run))) == 19
    assert missed(run) == []


def test_dynamodb_misses_its_aims_beside_dynalite_and_as_it_grows() -> None:
    def result(what, items, cpu_us, peer=None):
        figures = {"ops_per_s": 1, "p50_us": 1, "cpu_us": cpu_us, "peer": peer}
        return {"what": what, "copies": 1, "items": items, **figures}

    peer = {"cpu_us": 300}
    run = {
        "dynamodb": [result("PutItem", 10, 100, peer), result("GetItem", 10, 101, peer)],
        "dynamodb-sizes": [result("PutItem", 10, 100), result("PutItem", 1_000, 151)],
    }
    assert missed(run) == [
        "GetItem, RF 1: to dynalite",
        "PutItem, 1,000 items: CPU to that of 10",
    ]
    assert "| PutItem, RF 1 | 10 | 1 | 0.0 | 100.0 | 3.00 (300.0) |" in report.dynamodb_table(
        run["dynamodb"]
    )


def test_a_wide_request_shows_its_peer_and_the_longer_hold() -> None:
    rings = {"one": {"cpu_us": 5, "hold_ms": 2}, "three": {"cpu_us": 8, "hold_ms": 7}}
    result = {"what": "Query", "elements": 1000, **rings, "peer": {"name": "x", "cpu_us": 50}}
    assert "| Query | 1,000 | 5.0 | 8.0 | x: 50.0 | 7 |" in report.wide_table([result])
    assert "| 8.0 | - | 7 |" in report.wide_table([result | {"peer": None}])


def test_a_slow_operation_misses_its_aim(run: dict[str, Any]) -> None:
    run["redis"][0]["cpu_us"] = 20.3
    (what,) = missed(run)
    assert "SET P1, RF 1" in what


def test_cql_misses_its_aims_by_itself_and_beside_cassandra(run: dict[str, Any]) -> None:
    run["cql"][1]["cpu_us"] += 0.1
    assert missed(run) == [
        "CQL SELECT P1, RF 1: CPU",
        "CQL SELECT P1, RF 1: to Cassandra",
    ]
    missed_ones, reached_ones = aims.aims_lists(run).split("Reached:")
    assert "CQL SELECT P1" in missed_ones
    assert "CQL INSERT P1" in reached_ones


def test_a_dear_group_commit_misses_its_aim(run: dict[str, Any]) -> None:
    run["redis"][6]["cpu_us"] = 33.0
    assert missed(run) == ["SET P1, RF 3: group to periodic"]


def test_a_dear_conditional_write_misses_its_aim(run: dict[str, Any]) -> None:
    run["conditional"][0]["ratio"] = 1.51
    assert missed(run) == ["SET XX, RF 3: to QUORUM write + read"]


def test_a_late_start_and_fat_nodes_miss_their_aims(run: dict[str, Any]) -> None:
    run["starts"][3]["seconds"] = 1.01
    run["starts"][0]["resident_mb"] = run["redis"][0]["resident_mb"] = 51.0
    assert missed(run) == [aims.LOADED, report.FIVE_NODES, aims.FRESH]


def test_the_page_keeps_its_words_and_gets_new_tables(run: dict[str, Any], page: Path) -> None:
    report.write_page(kept(run))
    report.write_page(kept(run))
    text = page.read_text()
    assert text.startswith("# Words")
    assert text.endswith("after\n")
    assert "old" not in text
    assert text.count("SET P1, RF 3, group | 10,000") == 1


@pytest.mark.usefixtures("page")
def test_a_run_of_one_part_leaves_the_others_as_they_were(run: dict[str, Any]) -> None:
    report.keep(run)
    later = run["setting"] | {"release": "0.2", "commit": "deed"}
    found = kept({"setting": later, "load_average": 0.1, "cql": run["cql"][:1]})
    assert len(found["cql"]) == 1
    assert found["redis"] == run["redis"]
    text = report.tables(found)
    assert text.count("release 0.1 (commit c0ffee)") == text.count("###") - 1 == 4
    assert text.count("release 0.2 (commit deed)") == 1


@pytest.mark.usefixtures("page")
def test_a_run_without_redis_server_still_makes_its_tables(run: dict[str, Any]) -> None:
    for each in run["redis"]:
        each["peer"] = None
    assert "| - |" in report.tables(kept(run))


def turns(*figures):
    return peers.summarised([{"ops_per_s": rate, "cpu_us": cpu} for rate, cpu in figures])


def test_the_summary_has_a_page_of_its_own(run, page, monkeypatch):
    for name in ("SUMMARY_PAGE", "HEADLINE_PAGE"):
        monkeypatch.setattr(report, name, page.with_name(name))
        page.with_name(name).write_text(report.SUMMARY_BEGIN + report.SUMMARY_END)
    ours = turns((9_000, 400), (10_000, 300), (12_000, 250))
    peer = {"name": "etcd"} | turns((4_000, 440), (3_000, 600), (5_000, 447))
    run["peers"] = [load(3, "group", "SET", 0) | ours | {"peer": peer, "in_memory": None}]
    report.keep(run)
    report.write_page(report.latest(["peers", *report.TABLES]))
    summary, rest = report.SUMMARY_PAGE.read_text(), page.read_text()
    assert (
        "| SET, RF 3, group | 10,000 | 0.5 | 300 | etcd: 447 | 1.49 (1.10\N{EN DASH}2.00) |"
        in summary
    )
    assert "c0ffee" in summary
    assert rest.count("c0ffee") == rest.count("###") == 5
    headline = report.HEADLINE_PAGE.read_text("utf-8")
    assert (
        "| `SET`s a second | 10,000 (9,000\N{EN DASH}12,000) | 4,000 (3,000\N{EN DASH}5,000) | - |"
        in headline
    )
    assert (
        "| Server CPU for a `SET` | 300 µs (250\N{EN DASH}400) | 447 µs (440\N{EN DASH}600) | - |"
        in headline
    )
    assert (
        "Medians of 3 turns, and their range. Measured on release 0.1 (commit c0ffee)"
        in headline
    )
    assert missed(run) == ["SET, RF 3: to etcd"]


def test_a_lone_client_gets_rows_of_its_own_and_no_aim():
    def server(*times_us):
        figures = {"ops_per_s": 1, "cpu_us": 900}
        return peers.summarised([figures | {"p50_us": each} for each in times_us])

    lone = load(3, "group", "GET", 0) | server(700, 200, 800) | {"connections": 1}
    lone |= {"peer": {"name": "etcd"} | server(300, 300, 400), "in_memory": None}
    assert report.headline_table([lone]).splitlines()[2:] == [
        "| A lone client's `GET` takes | 700 µs (200\N{EN DASH}800) | 300 µs (300\N{EN DASH}400) | - |"
    ]
    assert "| GET, RF 3, group, a lone client |" in report.summary_table([lone])
    assert list(aims.aims({"peers": [lone]})) == []


def test_a_lone_client_asks_each_node_equally_often():
    ring = Server("Anel", ["a", "b", "c"], [], 0)
    assert [peers.rotated(ring, turn).addresses[0] for turn in range(6)] == list("abcabc")


def test_the_page_on_task_queues_gets_the_jobs_that_a_core_serves(run, page, monkeypatch):
    monkeypatch.setattr(report, "QUEUES_PAGE", queues := page.with_name("queues.md"))
    queues.write_text(report.SUMMARY_BEGIN + report.SUMMARY_END)
    costs = {"workers": 16, "one_cpu_us": 3_000, "cpu_us": 12_345}
    run["applications"] = [{"what": what} | costs for what in ("an RQ job", "INCR")]
    report.write_page(kept(run))
    assert "| an RQ job | 16 | 3,000 | 12,345 | - |" in page.read_text()
    assert (
        "| RQ | 16 | 330 | 81 | - |\n\nMeasured on release 0.1 (commit c0ffee)"
        in queues.read_text()
    )


def test_the_readme_gets_the_jobs_too_and_names_their_commit_if_it_is_another(
    run, page, monkeypatch
):
    for name in ("SUMMARY_PAGE", "HEADLINE_PAGE", "QUEUES_PAGE"):
        monkeypatch.setattr(report, name, page.with_name(name))
        page.with_name(name).write_text(report.SUMMARY_BEGIN + report.SUMMARY_END)

    def headline(measured):
        report.keep(measured)
        report.write_page(report.latest(["peers", *report.TABLES]))
        return report.HEADLINE_PAGE.read_text("utf-8")

    alone = {"peer": None, "in_memory": None}
    run["peers"] = [load(3, "group", "SET", 0) | turns((9_000, 400)) | alone]
    run["applications"] = [
        {"what": "an RQ job", "workers": 1, "cpu_us": 50_000},
        {"what": "an RQ job", "workers": 16, "cpu_us": 12_345, "synced_cpu_us": 800},
        {"what": "a Celery task", "workers": 16, "cpu_us": 5_000},
        {"what": "INCR", "workers": 16, "cpu_us": 200},
    ]
    text = headline(run)
    assert "16 workers | RQ | Celery |" in text
    assert "| Anel, three nodes | 81 | 200 |\n| redis-server that syncs | 1,200 | - |" in text
    assert text.count("Measured on") == 1
    later = run["setting"] | {"commit": "deed"}
    text = headline({"setting": later, "applications": run["applications"]})
    assert text.index("c0ffee") < text.index("| RQ |") < text.index("deed")

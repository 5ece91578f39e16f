"""`anel lab`: exit codes, standard output, CSV, pages and pictures, of a trial experiment."""

import csv
import sys
from pathlib import Path

import click
import pytest
from click.testing import CliRunner, Result

from anel.cli.commands import cli
from anel.cli.failures import CommandFailed
from anel.cli.lab import lab, lab_plot
from anel.cli.lab.lab_page import ROWS_MAX, page, prose
from anel.lab import catalogue
from anel.lab.experiment import (
    Bench,
    Curve,
    Estimate,
    Experiment,
    Findings,
)


def _try(bench: Bench) -> None:
    report = bench.report
    report.progress(1, 2, "half of it")
    report.clocked("took no time")
    report.say(f"drawn {bench.random('x').randrange(1000)} of seed {bench.seed}")
    report.say("1 -> 2\n2 -> 3")
    report.table("Sizes | all", ("n", "word"), ((1, "a|b"), (2_000_000, None)))
    report.table("Sizes | all", ("n",), tuple((n,) for n in range(ROWS_MAX + 1)))
    report.compare("hops", "5.0", Estimate(4.97, 0.02), "paper, 1", holds=True)
    report.compare("seed is 1", "", Estimate(bench.seed), "us", bench.seed == 1)
    report.plot("trial-p", "A plot", "x", "y", (Curve("c", (1, 2), (3, 4), (0, 1)),))
    bars = Curve("SWIM", (0, 1), (5, 0)), Curve("ours", (0, 1), (3, 4), (0, 1))
    report.plot("trial-b", "Bars", "way", "y", bars, groups=("one", "other"))


TRIAL = Experiment(
    "trial", "Does it?", "the chapter", _try, about="trial: does it?\n\nIt runs.", answer="Yes."
)


@pytest.fixture(autouse=True)
def only_the_trial(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(catalogue, "names", lambda: ("trial",))
    monkeypatch.setattr(catalogue, "load", {"trial": TRIAL}.__getitem__)


def run(*arguments: str) -> Result:
    return CliRunner().invoke(
        cli, ["lab", *arguments], standalone_mode=False, catch_exceptions=False
    )


def test_what_holds_ends_with_0_and_what_does_not_with_1() -> None:
    well, badly = run("trial"), run("trial", "--seed", "2")
    assert (well.return_value, badly.return_value) == (0, 1)
    assert "all 2 promises hold" in well.stdout
    assert "1 of 2 promises DO NOT HOLD:\n  seed is 1" in badly.stdout
    assert "4.970 ± 0.020" in well.stdout


def test_real_time_goes_to_standard_error_only() -> None:
    result = run("trial")
    assert "took no time" in result.stderr
    assert "took no time" not in result.stdout
    assert result.stdout == run("trial").stdout


def test_list_shows_what_each_asks() -> None:
    result = run("list")
    assert result.return_value == 0
    assert "trial" in result.stdout
    assert "Does it?" in result.stdout


def test_all_runs_every_one_and_sums_up() -> None:
    monkeyed = run("all", "trial")
    assert "all 2 promises hold" in monkeyed.stdout
    assert lab.check_names(["all", "trial"], real=False) == ("trial",)


def test_a_wrong_name_is_answered_with_the_nearest() -> None:
    with pytest.raises(click.UsageError, match="did you mean trial"):
        lab.check_names(["trail"], real=False)
    with pytest.raises(click.UsageError, match="shows all"):
        lab.check_names(["xyz"], real=False)


def test_real_is_refused_where_it_cannot_be() -> None:
    with pytest.raises(click.UsageError, match="trial: runs only in simulation"):
        lab.check_names(["trial"], real=True)


def test_csv_has_each_table_the_comparisons_and_the_points(tmp_path: Path) -> None:
    run("trial", "--csv", str(tmp_path / "new"))
    files = {
        file.name: list(csv.reader(file.read_text().splitlines()))
        for file in (tmp_path / "new").iterdir()
    }
    assert files["trial-sizes-all.csv"] == [["n", "word"], ["1", "a|b"], ["2000000", ""]]
    assert len(files["trial-sizes-all-2.csv"]) == ROWS_MAX + 2
    assert files["trial-comparisons.csv"][1][:5] == ["hops", "4.97", "0.02", "5.0", "holds"]
    assert files["trial-p.csv"][1:] == [["c", "1", "3", "0"], ["c", "2", "4", "1"]]
    assert files["trial-b.csv"][2:4] == [["SWIM", "other", "0", ""], ["ours", "one", "3", "0"]]


def test_a_page_holds_the_prose_around_the_findings() -> None:
    findings = Findings()
    bench = Bench(findings, quick=True, name="trial")
    _try(bench)
    text = page(TRIAL, bench, findings)
    assert [text.index(part) for part in prose(TRIAL)] == sorted(
        text.index(part) for part in prose(TRIAL)
    )
    assert text.index("## What runs") < text.index("![A plot]") < text.index("## Answer")
    assert "| 1 | a\\|b |" in text
    assert f"The first {ROWS_MAX} of {ROWS_MAX + 1} rows" in text
    assert "```text\n1 -> 2\n2 -> 3\n```" in text
    assert "anel lab trial --seed 1 --quick\n" in text


def test_a_page_omits_details_unless_they_fail() -> None:
    findings = Findings()
    findings.table("Plotted", ("n",), ((1,),), is_detail=True)
    findings.compare("tabulated", "1", Estimate(1), "paper", holds=True, is_detail=True)
    findings.compare("broken", "1", Estimate(2), "paper", holds=False, is_detail=True)
    text = page(TRIAL, Bench(findings), findings)
    assert "Plotted" not in text
    assert "tabulated" not in text
    assert "| broken | 1 | 2 | DOES NOT HOLD | paper |" in text


def test_without_matplotlib_it_says_how_to_get_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "matplotlib", None)
    with pytest.raises(CommandFailed, match="the extra 'lab'"):
        lab_plot.require()


def difference(one: Path, two: Path) -> str:
    from matplotlib.image import imread

    rows, columns = (imread(one) != imread(two)).any(axis=2).nonzero()
    pixels = list(zip(columns.tolist(), rows.tolist(), strict=True))
    return f"{one} and {two} differ in {len(pixels)} pixels, first at {pixels[:5]}"


def test_two_runs_draw_the_same_picture(tmp_path: Path) -> None:
    for folder in ("one", "two"):
        result = run("trial", "--docs", str(tmp_path / folder))
        assert result.return_value == 0, result.output
    for name in ("trial-p.png", "trial-b.png"):
        one, two = (tmp_path / folder / name for folder in ("one", "two"))
        assert one.read_bytes() == two.read_bytes(), difference(one, two)
    assert (tmp_path / "one" / "trial.md").read_text().startswith("# trial\n\n> Does it?\n")

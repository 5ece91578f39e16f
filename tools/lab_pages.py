"""Generates the lab's pages for the manual's site, from the experiments' own descriptions.

No experiment runs, since that takes minutes. Each page ends with the command that adds the results.
"""

from pathlib import Path

from anel.cli.lab.lab_page import prose
from anel.lab import catalogue
from anel.lab.experiment import Experiment
from tools.source import ROOT

LAB = ROOT / "docs/course/lab"


def lab_pages() -> dict[Path, str]:
    """Return the text of each page by the path from which its links start."""
    experiments = [catalogue.load(name) for name in catalogue.NAMES]
    pages = {LAB / f"{each.name}.md": _page(each) for each in experiments}
    return pages | {LAB / "README.md": _index(experiments)}


def _page(experiment: Experiment) -> str:
    run_it = [
        "## Run it",
        "This command prints the results, and writes this page with its tables and plots:",
        f"```sh\nanel lab {experiment.name} --docs lab\n```\n",
    ]
    return "\n\n".join([*prose(experiment), *run_it])


def _index(experiments: list[Experiment]) -> str:
    introduction = (LAB / "README.md").read_text("utf-8")
    links = "".join(
        f"- [{each.name}]({each.name}.md): {each.question}\n" for each in experiments
    )
    return f"{introduction}\n## All experiments, in the chapter's order\n\n{links}"

"""Turns the table of guarantees into `docs/reference/guarantees.md`.

The repository's page lists only the differences; the site's build generates it with all rows.
To change the page, change the rows in this folder and run `python -m tests.guarantees`.
`tests/docs/test_guarantees.py` fails if the page is stale, or a row's test or link is gone.
"""

from collections import Counter
from collections.abc import Sequence

from tests.guarantees import cassandra, dynamodb, functions, kafka, redis, s3, sqs
from tests.guarantees.rows import Guarantee, Section
from tools.source import ROOT

PAGE = ROOT / "docs/reference/guarantees.md"
SECTIONS = tuple(
    section
    for server in (redis, cassandra, dynamodb, s3, sqs, functions, kafka)
    for section in server.SECTIONS
)
TESTED, PARTLY, DIFFERS = VERDICTS = "Tested", "Partly", "Differs"

INTRODUCTION = """\
# Guarantees

Anel keeps a list of what the servers that it stands in for guarantee, and of whether it does the same with its default settings.
**Read the differences before you move.** The manual's site also shows the tested rows, which the repository has in [a file for each server](../../tests/guarantees/page.py).

- **Tested** means that a test checks it. Nearly all of these use a ring of several nodes, real or simulated. CI runs them, some only nightly.
- **Differs** says what Anel does instead, and links to the details.
- **Partly** means that a test checks it, but there is an exception.
- **†** marks a guarantee that is inferred or from memory, and was not confirmed in its source.

At every port, [a node that stays cut off](security.md#a-node-that-is-cut-off) goes by its old schema for whatever it can serve alone. With passwords, it refuses all data after a minute.

The tests run against Anel, not against those servers, and the list may be incomplete. Each protocol's reference has the smaller differences, and
[the status](../status.md) has the known limits. CI fails if a row's test or link is gone.
"""


def verdict_of(row: Guarantee) -> str:
    if row.difference is None:
        return TESTED
    return PARTLY if row.test else DIFFERS


def _link_to(test: str) -> str:
    """Link to the function by a text fragment, which unlike a line number outlasts edits."""
    path, _, function = test.partition("[")[0].partition("::")
    return f"../../{path}#:~:text={function}"


def _line(row: Guarantee) -> str:
    claim = f"{row.sentence}{'' if row.is_confirmed else '†'} ([{row.source.label}]({row.source.url}))"
    if row.difference is None:
        assert row.test, f"neither a test nor a difference: {row.sentence}"
        return f"| {claim} | [{TESTED}]({_link_to(row.test)}) |"
    sentence, link, reason = row.difference
    answer = f"[**{verdict_of(row)}.**]({link}) {sentence}"
    if reason:
        answer += f" {reason.value}"
    if row.test:
        answer += f" ([test]({_link_to(row.test)}))"
    return f"| {claim} | {answer} |"


def _summary(section: Section) -> str:
    counts = Counter(map(verdict_of, section.guarantees))
    anchor = section.title.lower().replace(" ", "-").replace("'", "")
    cells = f"[{section.title}](#{anchor})", *(str(counts[each]) for each in VERDICTS)
    return f"| {' | '.join(cells)} |"


def render(sections: Sequence[Section], *, with_tested: bool = False) -> str:
    """Return the page's text. Its counts always cover all rows."""
    lines = [INTRODUCTION, f"| Server | {' | '.join(VERDICTS)} |", "|---|---|---|---|"]
    lines += map(_summary, sections)
    for title, guarantees in sections:
        lines += "", f"## {title}", ""
        if shown := [row for row in guarantees if with_tested or row.difference]:
            lines += "| Guarantee and source | In Anel |", "|---|---|", *map(_line, shown)
        else:
            lines.append("Anel keeps all listed guarantees.")
    return "\n".join(lines) + "\n"

"""The names in `interface.txt` and `json-fields.txt` that this release has removed on purpose.

Empty both tables when the records are made anew.
"""

# The beginnings of recorded lines, by the words with which CHANGELOG.md names the removal.
REMOVED = {
    "--agreement": ["command anel sim --agreement", "command anel up --agreement"],
    "--use-groups": ["command anel ring --use-groups"],
    "use_groups": ["http POST /ring takes do = use_groups"],
    "resp.atomic_pipelines": [
        "setting resp.atomic_pipelines",
        "variable ANEL_RESP_ATOMIC_PIPELINES",
    ],
    "are_kept": ["http GET /status answers parts.are_kept", "status: .parts.are_kept"],
    "health.unmeasured": [
        "http GET /status answers health.unmeasured",
        "status: .health.unmeasured",
    ],
    "anel_paxos_unpruned": ["metric anel_paxos_unpruned"],
    "anel_paxos_pruned_total": ["metric anel_paxos_pruned_total"],
}
# A parameter of a recorded call, by the same.
REMOVED_PARAMETERS = {"agreement=": ("python anel.testing.cluster", "agreement")}


def still_promised(recorded: list[str]) -> list[str]:
    """Return a record without the names that were removed."""
    gone = tuple(f"{start} " for starts in REMOVED.values() for start in starts)
    lines = [line for line in recorded if not f"{line} ".startswith(gone)]
    for call, name in REMOVED_PARAMETERS.values():
        lines = [
            line.replace(f", {name}=...", "") if line.startswith(f"{call}(") else line
            for line in lines
        ]
    return lines

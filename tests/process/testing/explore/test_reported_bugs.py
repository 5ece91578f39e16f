"""Twelve bugs from public reports, in `reported`: each is found, and no fix is blamed."""

from pathlib import Path

from tests.process.kit.exploring import EXPLORE, run_pytest, values

BUGS = {
    "backups": "ListObjectsV2:files:1:short",
    "run_task": "DeleteMessage:work.fifo:1:crashed",
    "exists": "HeadObject:files:1:persistent",
    "erase": "DeleteObjects:files:1:partial",
    "enqueue": "SendMessageBatch:work.fifo:1:partial",
    "vote": "TransactWriteItems:rows:1:conflicted",
    "save": "PutItem:rows:1:crashed",
    "topic_names": "ListTopics:1:short",
    "export": "Produce:events:1:persistent",
    "store_chunk": "PutObject:files:1:conflicted",
    "fields": "HSCAN:user:1:empty",
    "cached": "GetObject:files:1:cut",  # The error surfaces, and the next call reads half a file.
}


def test_all_are_found_and_no_corrected_version_is_blamed(tmp_path):
    cases = run_pytest(Path(__file__).with_name("reported"), tmp_path, *EXPLORE)
    for name, fault in BUGS.items():
        assert values(cases[f"test_{name}[buggy]"], "anel_replay")[:1] == [fault]
        assert values(cases[f"test_{name}[fixed]"], "anel_bugs") == ["0"]

"""Under test: docs/reference/resp.md lists the Redis door's commands and bounds as they are."""

import re

from anel import limits
from tests.unit.doors.resp.fake_node import FakeNode, open_door
from tools.resp_reference import PAGE, renewed


def test_the_tables_of_commands_are_those_of_the_door() -> None:
    page = PAGE.read_text()
    assert renewed(page) == page, "run `python -m tools.resp_reference`"


def test_a_changed_table_is_noticed() -> None:
    planted = PAGE.read_text().replace("`SETRANGE`", "`SETRANGES`")
    assert renewed(planted) != planted


def test_the_page_gives_every_reason_for_running_tag_by_tag() -> None:
    told = PAGE.read_text().partition("## What is not atomic")[2].partition("\n## ")[0]
    reasons = re.findall(r"^\| `(\w+)` \|", told, flags=re.MULTILINE)
    assert reasons == list(open_door(FakeNode()).statistics.non_atomic)


def test_the_bounds_are_those_of_the_code() -> None:
    page = PAGE.read_text()
    for bound in (
        f"| a value | {limits.RESP_BULK_BYTES_MAX // limits.MIB} MiB",
        f"| a key | {limits.PARTITION_KEY_BYTES_MAX:,} bytes",
        f"| words in one command | {limits.RESP_ARGUMENTS_MAX:,}",
        f"| one command in all | {limits.RESP_REQUEST_BYTES_MAX // limits.MIB} MiB",
        f"| an inline command | {limits.RESP_LINE_BYTES_MAX // limits.KIB} KiB",
        f"`KEYS` or `MGET` | {limits.RESP_REPLY_BYTES_MAX // limits.MIB} MiB",
        f"| keys in one answer of `SCAN` | {limits.RESP_SCAN_KEYS_MAX:,}",
        f"| members by one negative count | {limits.RESP_RANDOM_MAX:,}",
        f"{limits.RESP_SCAN_DELETED_MAX:,} deleted keys",
        f"| watched keys | {limits.RESP_PROGRAM_KEYS_MAX:,}",
        f"more than {limits.RESP_PROGRAM_KEYS_MAX:,} keys or {limits.ROW_BYTES_MAX // limits.MIB} MiB",
        f"or count them | {limits.RESP_NAMED_BYTES_MAX // limits.MIB} MiB together",
        f"or count them | {limits.GROUP_READ_BYTES_MAX // limits.MIB} MiB together",
        f"transaction or script writes | {limits.GROUP_CHANGE_BYTES_MAX // limits.MIB} MiB",
        f"commands of one transaction; their keys; their words | {limits.RESP_TRANSACTION_COMMANDS_MAX:,}",
        f"has not read | {limits.RESP_UNREAD_BYTES_MAX // limits.MIB} MiB",
        f"subscriptions of one node | {limits.RESP_SUBSCRIPTION_BYTES_MAX // limits.MIB} MiB",
        f"under way | {limits.RESP_IN_FLIGHT_MAX} |",
        f"| a script | {limits.RESP_SCRIPT_CALLS_MAX:,} calls, with {limits.RESP_SCRIPT_WORDS_MAX:,} words",
        f"and {limits.RESP_SCRIPT_USED_KEYS_MAX:,} keys in all",
        f"script or large command | {limits.GROUP_WAITERS_MAX:,}",
        f"also `SCAN` and `RANDOMKEY` | {limits.RESP_SCRIPT_KEYS_MAX:,}",
    ):
        assert bound in page, bound

"""The guarantees of Lambda's event sources."""

from tests.guarantees.rows import Guarantee, Section, Source

_OWN = "tests/simulation/guarantees/test_functions.py::"
_KAFKA = "tests/clients/kafka/test_fixture.py::"
_STORMS = (
    "tests/simulation/test_queue_storms.py::test_storms_keep_every_promise_while_consumers_fail"
)


def _guide(page: str) -> Source:
    return Source("guide", f"https://docs.aws.amazon.com/lambda/latest/dg/{page}.html")


SECTIONS = (
    Section(
        "Lambda",
        (
            Guarantee(
                "Every record is handled at least once, and an item's changes in order.",
                _guide("with-ddb"),
                test=_STORMS,
                is_confirmed=False,
            ),
            Guarantee(
                "A retry begins at the first failed record, and bisecting gives up only that.",
                _guide("services-ddb-batchfailurereporting"),
                test=f"{_OWN}test_a_retry_begins_at_the_failed_record_and_bisecting_gives_up_only_that",
            ),
            Guarantee(
                "A discarded batch is reported to the destination for failures.",
                _guide("services-dynamodb-errors"),
                test="tests/simulation/test_function_bugs.py::"
                "test_a_hard_scenario_ends_well[failed_batches_are_given_up]",
                is_confirmed=False,
            ),
            Guarantee(
                "Records that expired unread are reported there too.",
                _guide("services-dynamodb-errors"),
                test=f"{_KAFKA}test_records_that_go_before_a_function_has_read_them_are_reported",
                is_confirmed=False,
            ),
            Guarantee(
                "A FIFO group is handled in order, by one call at a time.",
                _guide("services-sqs-scaling"),
                test=f"{_OWN}test_a_fifo_group_is_handled_in_order_by_one_call_at_a_time",
                is_confirmed=False,
            ),
            Guarantee(
                "A partition's committed records are handled in order.",
                _guide("with-kafka"),
                test=f"{_OWN}test_a_partitions_committed_records_are_handled_in_order",
                is_confirmed=False,
            ),
            Guarantee(
                "`LATEST` applies only when a mapping begins.",
                _guide("with-ddb"),
                test=f"{_KAFKA}test_latest_skips_nothing_of_a_partition_that_is_added_later",
                is_confirmed=False,
            ),
            Guarantee(
                "An asynchronous event is tried three times, and then reported.",
                _guide("invocation-async-error-handling"),
                test=f"{_OWN}test_an_asynchronous_event_is_tried_three_times_and_then_reported",
                is_confirmed=False,
            ),
        ),
    ),
)

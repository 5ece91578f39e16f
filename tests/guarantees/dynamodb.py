"""The guarantees of DynamoDB and its streams."""

from tests.guarantees.rows import Difference, Guarantee, Reason, Section, Source

_OWN = "tests/simulation/guarantees/test_dynamodb.py::"
_STORMS = (
    "tests/simulation/test_dynamodb_storms.py::"
    "test_storms_keep_every_promise_while_transactions_conflict"
)
_ITERATORS = Source(
    "GetShardIterator",
    "https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_streams_GetShardIterator.html",
)


def _guide(page: str) -> Source:
    return Source(
        "guide", f"https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/{page}.html"
    )


def _api(operation: str) -> Source:
    return Source(
        operation,
        f"https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_{operation}.html",
    )


SECTIONS = (
    Section(
        "DynamoDB",
        (
            Guarantee(
                "A consistent read returns the last acknowledged value.",
                _api("GetItem"),
                test=_STORMS,
            ),
            Guarantee(
                "A recreated table has no old item, and loses no new one.",
                _api("DeleteTable"),
                test=f"{_OWN}test_a_table_that_is_created_again_is_new_at_every_node",
                is_confirmed=False,
            ),
            Guarantee(
                "That also holds for a write through a node that has missed the change.",
                _api("DeleteTable"),
                test="tests/simulation/test_lagging_schema.py::"
                "test_a_write_reaches_a_table_that_was_made_anew_without_its_node",
                is_confirmed=False,
            ),
            Guarantee(
                "Concurrent additions all count, and one of racing conditional writes wins.",
                _guide("WorkingWithItems"),
                test=f"{_OWN}test_concurrent_additions_all_count_and_one_conditional_write_wins",
                is_confirmed=False,
            ),
            Guarantee(
                "A transaction applies whole or not at all.",
                _guide("transaction-apis"),
                test=_STORMS,
            ),
            Guarantee(
                "Transactions and single requests are serializable, and `TransactGetItems` reads at one moment.",
                _guide("transaction-apis"),
                test=_STORMS,
            ),
            Guarantee(
                "No read shows a write of a cancelled transaction.",
                _guide("transaction-apis"),
                test=f"{_OWN}test_no_read_shows_a_write_of_a_cancelled_transaction",
                is_confirmed=False,
            ),
            Guarantee(
                "Consistent queries, scans, batches and local indexes have every earlier write.",
                _api("Scan"),
                test=f"{_OWN}test_every_consistent_read_has_an_acknowledged_transaction",
            ),
            Guarantee(
                "A consistent read of a local index has each item once.",
                _api("Query"),
                difference=Difference(
                    "An item that moves meanwhile may be missed or repeated.",
                    "dynamodb.md#consistency-and-failures",
                    Reason.NO_CURE,
                ),
            ),
            Guarantee(
                "Calls with one token have the effect of one.",
                _api("TransactWriteItems"),
                test=_STORMS,
            ),
            Guarantee(
                "A repeated call succeeds despite its conditions, and other parameters under its token are refused.",
                _api("TransactWriteItems"),
                test=f"{_OWN}test_a_token_counts_once_and_refuses_other_parameters",
            ),
            Guarantee(
                "A token is forgotten after ten minutes.",
                _api("TransactWriteItems"),
                test=f"{_OWN}test_a_token_is_forgotten_after_ten_minutes",
            ),
            Guarantee(
                "Each entry of a batch is atomic.",
                _api("BatchWriteItem"),
                test=f"{_OWN}test_each_entry_of_a_batch_is_atomic",
            ),
            Guarantee(
                "A deletion may be repeated, and returned old values are consistent.",
                _api("DeleteItem"),
                test=f"{_OWN}test_concurrent_puts_and_deletions_return_each_old_value_once",
            ),
            Guarantee(
                "A query follows the sort key, across pages and in both directions.",
                _api("Query"),
                test=f"{_OWN}test_the_pages_of_a_query_are_in_order_both_ways",
            ),
            Guarantee(
                "The last key leads to every further item, even if its own is deleted.",
                _guide("Query.Pagination"),
                test=f"{_OWN}test_the_last_key_leads_on_although_its_item_is_deleted",
                is_confirmed=False,
            ),
            Guarantee(
                "The segments of a scan divide the table or index between them.",
                _guide("Scan"),
                test=f"{_OWN}test_the_segments_of_a_scan_divide_a_table_or_an_index",
                is_confirmed=False,
            ),
            Guarantee(
                "A global index comes to equal its table.",
                _guide("GSI"),
                test=_STORMS,
                is_confirmed=False,
            ),
            Guarantee(
                "So does an index that is added amid writes.",
                _guide("GSI.OnlineOps"),
                test=f"{_OWN}test_an_index_that_is_added_amid_writes_comes_to_equal_its_table",
                is_confirmed=False,
            ),
            Guarantee(
                "An item whose expiry was removed or postponed is not deleted.",
                _guide("TTL"),
                test=f"{_OWN}test_an_item_whose_expiry_was_removed_or_postponed_is_not_deleted",
                is_confirmed=False,
            ),
            Guarantee(
                "A stream has each change exactly once, in order for its item.",
                _guide("Streams"),
                test=_STORMS,
            ),
            Guarantee(
                "A reader that resumes by sequence number gets every change, including batches, PartiQL and expiries.",
                _ITERATORS,
                test=f"{_OWN}test_a_reader_that_resumes_by_number_replays_writes_of_every_kind",
            ),
            Guarantee(
                "A write that changes nothing has no record.",
                _guide("Streams"),
                test=f"{_OWN}test_a_write_that_changes_nothing_has_no_record",
                is_confirmed=False,
            ),
            Guarantee(
                "`LATEST` begins right after the newest record.",
                _ITERATORS,
                test=f"{_OWN}test_an_iterator_at_the_latest_begins_right_after_the_newest_record",
            ),
            Guarantee(
                "Each record has its own sequence number, which reflects its order in the shard.",
                _guide("Streams"),
                test=f"{_OWN}test_no_two_records_share_a_number_and_those_without_a_shards_part_stay_valid",
            ),
            Guarantee(
                "Records stay for 24 hours, even after their table is deleted.",
                _guide("Streams"),
                test="tests/simulation/test_enabled_streams.py::"
                "test_the_stream_of_a_table_that_is_deleted_amid_faults_lacks_nothing",
                is_confirmed=False,
            ),
        ),
    ),
)

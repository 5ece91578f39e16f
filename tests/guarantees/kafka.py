"""The guarantees of Kafka."""

from tests.guarantees.rows import Difference, Guarantee, Reason, Section, Source

_OWN = "tests/simulation/guarantees/test_kafka.py::"
_STORMS = (
    "tests/simulation/test_kafka_storms.py::"
    "test_storms_keep_every_promise_while_clients_stall_and_vanish"
)
_DESIGN = Source("design", "https://kafka.apache.org/43/design/design/")
_PROTOCOL = Source("protocol", "https://kafka.apache.org/40/protocol.html")
_SETTINGS = Source("settings", "https://kafka.apache.org/37/generated/topic_config.html")
_KIPS = "https://cwiki.apache.org/confluence/display/KAFKA/Kafka+Improvement+Proposals"
_COMPACTION = f"{_OWN}test_compaction_keeps_order_times_young_records_and_each_keys_last_state"


def _kip(number: int) -> Source:
    """Link to the index of Kafka's proposals, since their own addresses hold their titles."""
    return Source(f"KIP-{number}", _KIPS)


SECTIONS = (
    Section(
        "Kafka",
        (
            Guarantee(
                "The requests of a connection run, and are answered, in order.",
                _PROTOCOL,
                test=f"{_OWN}test_the_requests_of_a_connection_run_and_are_answered_in_order",
            ),
            Guarantee(
                "An acknowledged record is in its log once, at its offset, in its producer's order.",
                _DESIGN,
                test=_STORMS,
                is_confirmed=False,
            ),
            Guarantee(
                "A committed record outlasts all its replicas but one.",
                _DESIGN,
                difference=Difference(
                    "It is stored on a majority of them.",
                    "kafka.md#what-it-promises",
                    Reason.FAILOVER,
                ),
            ),
            Guarantee(
                "A fetch sees every acknowledged record, and the end offset never falls.",
                _kip(207),
                test=f"{_OWN}test_every_node_shows_an_acknowledged_record_at_once",
                is_confirmed=False,
            ),
            Guarantee(
                "A repeated batch is stored once, even after its records were removed.",
                _kip(98),
                test=f"{_OWN}test_a_repeated_batch_is_stored_once_even_after_its_removal",
                is_confirmed=False,
            ),
            Guarantee(
                "A repeated batch gets the same answer as the first.",
                _kip(98),
                difference=Difference(
                    "It is told its first offset, but a new append time.",
                    "kafka.md#differences-from-kafka",
                    Reason.HARMLESS,
                ),
                is_confirmed=False,
            ),
            Guarantee(
                "A transaction's records and offsets are visible whole or not at all.",
                _DESIGN,
                test=_STORMS,
                is_confirmed=False,
            ),
            Guarantee(
                "A new producer fences the old one of its transactional id.",
                _kip(98),
                test=f"{_OWN}test_a_new_producer_fences_the_old_one_and_aborts_its_transaction",
                is_confirmed=False,
            ),
            Guarantee(
                "Readers of committed records stop at an open transaction, even if its start was removed.",
                _DESIGN,
                test=f"{_OWN}test_committed_reads_stop_at_an_open_transaction_whose_start_was_removed",
                is_confirmed=False,
            ),
            Guarantee(
                "A partition has one owner in a group, and an expelled member commits nothing.",
                _DESIGN,
                test="tests/simulation/test_consumer_storms.py::"
                "test_storms_keep_every_promise_while_members_of_both_protocols_come_and_go",
                is_confirmed=False,
            ),
            Guarantee(
                "An acknowledged commit of offsets is not lost.",
                _DESIGN,
                test=_STORMS,
                is_confirmed=False,
            ),
            Guarantee(
                "Compaction keeps order, offsets and times.",
                _DESIGN,
                test=_COMPACTION,
            ),
            Guarantee(
                "A reader from the start sees each key's last state, and deletions for `delete.retention.ms`.",
                _DESIGN,
                test=_COMPACTION,
            ),
            Guarantee(
                "No record is compacted before the minimum lag.",
                _DESIGN,
                test=_COMPACTION,
            ),
            Guarantee(
                "The active segment is neither compacted nor removed.",
                _DESIGN,
                test="tests/unit/doors/kafka/test_logs.py::"
                "test_a_pass_for_null_values_neither_compacts_nor_delays_the_active_segment",
                difference=Difference(
                    "It ends at its size or age without waiting for another append.",
                    "kafka.md#differences-from-kafka",
                    Reason.HARMLESS,
                ),
            ),
            Guarantee(
                "No record is removed before `retention.ms`.",
                _SETTINGS,
                test=f"{_OWN}test_retention_removes_no_record_early",
                is_confirmed=False,
            ),
            Guarantee(
                "`DeleteRecords` takes effect at once.",
                _kip(107),
                test=f"{_OWN}test_deleted_records_are_gone_at_every_node_at_once",
                is_confirmed=False,
            ),
            Guarantee(
                "A search by time gives the first record at or after it.",
                _kip(79),
                test=f"{_OWN}test_a_search_by_time_finds_the_first_record_at_or_after_it",
                is_confirmed=False,
            ),
            Guarantee(
                "Times of `LogAppendTime` never fall within a partition.",
                _kip(32),
                test=f"{_OWN}test_append_times_never_fall_among_the_producers_of_one_node",
                difference=Difference(
                    "They can fall between batches that enter at different nodes.",
                    "kafka.md#differences-from-kafka",
                    Reason.FAILOVER,
                ),
                is_confirmed=False,
            ),
            Guarantee(
                "A fetch returns an oversized first batch, and a session starves no partition.",
                _kip(227),
                test=f"{_OWN}test_small_fetches_of_a_session_get_large_batches_from_each_partition_in_turn",
                is_confirmed=False,
            ),
            Guarantee(
                "A recreated topic has no old records or offsets, and loses no new record.",
                _kip(516),
                test=f"{_OWN}test_a_topic_that_is_created_again_has_only_new_records_and_no_offsets",
                is_confirmed=False,
            ),
            Guarantee(
                "A broker that resumes applies a topic's present settings.",
                _SETTINGS,
                test="tests/simulation/test_lagging_schema.py::"
                "test_a_broker_that_stood_still_forgets_the_topics_that_it_had_read",
                is_confirmed=False,
            ),
            Guarantee(
                "A cursor leads through all partitions.",
                _kip(966),
                test=f"{_OWN}test_a_cursor_leads_through_all_partitions_while_listed_topics_are_deleted",
                is_confirmed=False,
            ),
        ),
    ),
)

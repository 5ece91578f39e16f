"""The quick tests that guard each promise of the README.

`make test` runs all of them, and each one fails when its mechanism is disabled. Before you add or
replace one, disable the mechanism and see that. `tests/docs/test_guards.py` checks that every
promise is listed, and that `make test` runs what is listed.
"""

from typing import NamedTuple


class Guard(NamedTuple):
    """A mechanism on which a promise rests, its file below `src/anel`, and the test's id."""

    mechanism: str
    source: str
    test: str


def _scenario(name: str) -> str:
    return f"tests/simulation/test_bug_scenarios.py::test_a_scenario_ends_well[quiet-{name}]"


def _missed_entries(name: str) -> str:
    return f"tests/simulation/scenarios/test_missed_entries.py::{name}"


def _damage(case: str) -> str:
    return f"tests/unit/storage/test_damage.py::{case}"


# The keys are the first words of the items under "What it promises".
PROMISES = {
    "Writes are acknowledged after fsync": (
        Guard(
            "A replica answers after its fsync.",
            "storage/commit.py",
            _scenario("the_power_fails_while_two_disks_hang"),
        ),
        Guard(
            "A coordinator waits for as many replicas as the level asks for.",
            "coordinator/quorums.py",
            "tests/unit/coordinator/test_write.py::test_the_answer_comes_with_the_wth_durable_ack",
        ),
        Guard(
            "At the drivers' default level it waits for a second copy.",
            "coordinator/write.py",
            "tests/unit/coordinator/test_second_copy.py::test_the_reply_comes_with_the_second_copy",
        ),
        Guard(
            "A member of a Raft group counts an entry after its fsync.",
            "raft/write_batch.py",
            _scenario("the_power_fails_before_any_member_has_synced_a_write"),
        ),
        Guard(
            "A single node answers after its fsync.",
            "raft/write_batch.py",
            "tests/unit/raft/test_single_member.py"
            "::test_nobody_hears_of_a_change_before_it_is_on_disk",
        ),
    ),
    "You schedule no repairs": (
        Guard(
            "A hint keeps the write that a replica has missed.",
            "repair/hint_store.py",
            _scenario("the_only_replica_is_down_during_a_write_at_any"),
        ),
        Guard(
            "A read repairs the replicas that it has asked.",
            "coordinator/read_repair.py",
            _scenario("the_only_replica_with_a_write_dies_after_it_was_read"),
        ),
        Guard(
            "Anti-entropy exchanges the rows in which replicas differ.",
            "repair/anti_entropy.py",
            "tests/unit/repair/test_anti_entropy.py::test_two_stores_become_equal",
        ),
    ),
    "Redis commands, `MULTI` and scripts are strictly serializable": (
        Guard(
            "A follower serves a read only if it has applied all that is committed.",
            "raft/local_reads.py",
            _missed_entries(
                "test_a_node_that_is_behind_returns_the_acknowledged_value_of_a_redis_key"
            ),
        ),
        Guard(
            "A majority confirms the leader before a read.",
            "raft/read_index.py",
            "tests/unit/raft/test_groups.py::test_a_leader_that_is_cut_off_answers_no_read",
        ),
        Guard(
            "A leader recognises a write that is sent again.",
            "raft/retries.py",
            "tests/unit/raft/test_groups.py::test_a_program_sent_again_is_run_once",
        ),
        Guard(
            "A command waits for the locks of a transaction across groups.",
            "raft/evaluation.py",
            "tests/simulation/test_redis_bugs.py"
            "::test_a_hard_schedule_ends_well[single_commands_meet_half_a_transaction]",
        ),
    ),
    "DynamoDB items are linearizable": (
        Guard(
            "An item is read only from a replica that has applied all that is committed.",
            "raft/local_reads.py",
            _missed_entries(
                "test_a_node_that_is_behind_returns_the_acknowledged_dynamodb_items"
            ),
        ),
        Guard(
            "A transaction also locks the items that it only checks.",
            "programs/transactions/steps.py",
            "tests/simulation/test_dynamodb_bugs.py"
            "::test_a_hard_schedule_keeps_every_promise[transactions_cross]",
        ),
    ),
    "S3's objects are linearizable": (
        Guard(
            "The leader checks a write's condition.",
            "doors/kit/objects/evaluator.py",
            "tests/unit/doors/kit/objects/test_store.py"
            "::test_a_write_whose_condition_fails_changes_nothing",
        ),
        Guard(
            "A listing reads only from replicas that have applied all that is committed.",
            "raft/local_reads.py",
            _missed_entries("test_a_node_that_is_behind_lists_every_acknowledged_object"),
        ),
    ),
    "Kafka's records are stored once and in order": (
        Guard(
            "A log recognises a repeated batch by its sequence number.",
            "doors/kafka/logs/log.py",
            "tests/unit/doors/kafka/test_logs.py"
            "::test_a_repeated_batch_gets_its_first_offset_and_is_stored_once",
        ),
        Guard(
            "A log refuses a batch that has overtaken another.",
            "doors/kafka/logs/log.py",
            "tests/simulation/test_kafka_bugs.py::test_a_scenario_ends_well[batch_overtakes_another]",
        ),
        Guard(
            "A batch is acknowledged after its commit, whatever `acks` says.",
            "doors/kafka/apis/produce.py",
            _missed_entries(
                "test_a_kafka_batch_with_acks_1_is_not_acknowledged_before_a_majority_has_it"
            ),
        ),
    ),
    "CQL tables are last write wins": (
        Guard(
            "A merge keeps the later of two cells.",
            "data/row.py",
            "tests/unit/data/test_row.py::test_merging_is_what_the_rules_say",
        ),
        Guard(
            "A condition sees every write that its group has ordered before it.",
            "raft/evaluation.py",
            _scenario("a_row_is_inserted_while_the_quorum_read_of_another_insert_is_under_way"),
        ),
        Guard(
            "A Raft group orders the increments of a counter.",
            "data/schema/keyspace.py",
            _missed_entries(
                "test_concurrent_increments_of_a_cql_counter_all_count_although_a_node_is_behind"
            ),
        ),
        Guard(
            "A Raft group orders all writes of a serial table.",
            "doors/cql/statements/modify/modification.py",
            "tests/unit/doors/cql/statements/modify/test_program_run.py"
            "::test_no_write_of_a_serial_table_goes_another_way",
        ),
    ),
    "A write that a node has reported as timed out never overwrites a later one": (
        Guard(
            "A leader logs no write after its deadline.",
            "raft/retries.py",
            "tests/simulation/test_write_deadlines.py"
            "::test_a_late_write_does_not_follow_a_later_one[SET k later-later-0-False]",
        ),
        Guard(
            "A node that reports a timeout moves its clock past the deadline.",
            "raft/client.py",
            "tests/simulation/test_write_deadlines.py"
            "::test_a_late_write_does_not_follow_a_later_one[SET k later-later-400-False]",
        ),
    ),
    "Damage is reported, never served": (
        Guard(
            "A read verifies the checksum of its block.",
            "storage/rocks.py",
            _damage("test_a_rotten_block_is_never_served_and_noted_for_the_next_open"),
        ),
        Guard(
            "A store knows how far its commit log was synced.",
            "storage/opening.py",
            _damage(
                "test_damage_found_at_open_sets_the_whole_store_aside[a commit log cut in half]"
            ),
        ),
        Guard(
            "A store misses a file of large values when it opens.",
            "storage/opening.py",
            _damage(
                "test_damage_found_at_open_sets_the_whole_store_aside"
                "[a removed file of large values]"
            ),
        ),
        Guard(
            "A node that has lost its store counts for no quorum until it is refilled.",
            "repair/refill.py",
            _scenario("a_disk_is_lost_with_writes_that_one_other_replica_has"),
        ),
        Guard(
            "A salvage copies the rows that can still be read.",
            "backup/salvaging/copying.py",
            "tests/unit/backup/test_salvage.py"
            "::test_a_bad_block_costs_its_rows_which_are_counted_and_the_original_stays",
        ),
    ),
}

GUARDS = [guard for guards in PROMISES.values() for guard in guards]

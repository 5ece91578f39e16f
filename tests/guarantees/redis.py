"""The guarantees of Redis."""

from tests.guarantees.rows import Difference, Guarantee, Reason, Section, Source


def _command(name: str) -> Source:
    return Source(name, f"https://redis.io/commands/{name.lower().replace(' ', '-')}")


def _guide(label: str, path: str) -> Source:
    return Source(label, f"https://redis.io/docs/{path}")


def _on_five_nodes(name: str) -> str:
    return f"tests/clients/guarantees/test_redis.py::test_{name}"


def _in_one_group(name: str) -> str:
    return f"tests/clients/guarantees/test_redis_in_one_group.py::test_{name}"


def _of_door(file: str, name: str) -> str:
    return f"tests/unit/doors/resp/{file}.py::test_{name}"


def _simulated(file: str, name: str) -> str:
    return f"tests/simulation/test_{file}.py::test_{name}"


BLPOP, XREAD, XADD, SCAN, EXPIRE = map(_command, ("BLPOP", "XREAD", "XADD", "SCAN", "EXPIRE"))
TRANSACTIONS = _guide("transactions", "interact/transactions")
SCRIPTS = _guide("scripts", "interact/programmability")
PUBSUB = _guide("pub/sub", "interact/pubsub")
EVENTS = _guide("notifications", "manual/keyspace-notifications")

COMMANDS = "resp.md#commands"
LOADED = "resp.md#loaded-scripts"
EXPIRY = "resp.md#expiry"
WHICH = "resp.md#which-blocked-client-is-served"
WHEN = "resp.md#when-a-blocked-client-is-served"

_TRANSACTIONS_AND_SCRIPTS = (
    Guarantee(
        "No other command runs in the middle of a transaction.",
        TRANSACTIONS,
        _simulated("redis_storms", "storms_keep_every_promise_while_transactions_conflict"),
    ),
    Guarantee(
        "A transaction that is abandoned, or has a malformed command, changes nothing.",
        TRANSACTIONS,
        _on_five_nodes("a_transaction_that_is_left_or_has_a_bad_command_changes_nothing"),
    ),
    Guarantee(
        "A command that fails in a transaction or script undoes no other.",
        TRANSACTIONS,
        _on_five_nodes("a_command_that_fails_in_a_transaction_or_script_undoes_no_other"),
    ),
    Guarantee(
        "`EXEC` fails if a watched key was modified, even back to its old value.",
        TRANSACTIONS,
        _on_five_nodes("exec_fails_if_and_only_if_a_watched_key_was_modified"),
    ),
    Guarantee(
        "Of racing transactions that watch each other's keys, one commits.",
        TRANSACTIONS,
        _on_five_nodes("of_transactions_that_watch_each_others_keys_one_commits"),
    ),
    Guarantee(
        "A watched key's expiry or flush counts as a change.",
        TRANSACTIONS,
        _simulated(
            "redis_guarantees", "the_expiry_or_flush_of_a_watched_key_fails_the_transaction"
        ),
    ),
    Guarantee(
        "A script is atomic.",
        SCRIPTS,
        _simulated("script_storms", "storms_keep_every_promise"),
    ),
    Guarantee(
        "A script that has written cannot be killed.",
        _command("SCRIPT KILL"),
        difference=Difference(
            "It can, and then changes nothing.", "resp.md#promised-sizes", Reason.HARMLESS
        ),
    ),
    Guarantee(
        "After `SCRIPT LOAD` or `EVAL`, `EVALSHA` finds the script.",
        _guide("pipelining", "manual/pipelining"),
        _on_five_nodes("every_node_finds_a_script_that_one_has_loaded_or_run"),
        Difference("A node that was away misses loads and flushes.", LOADED, Reason.FAILOVER),
    ),
    Guarantee(
        "A loaded script stays until `SCRIPT FLUSH`.",
        _command("SCRIPT LOAD"),
        _of_door("scripts/test_texts", "the_texts_of_eval_evict_only_each_other"),
        Difference(
            "A node keeps 64 MiB of them, and answers `NOSCRIPT` for older ones.",
            LOADED,
            Reason.FAILOVER,
        ),
    ),
    Guarantee(
        "`MSET`, `MSETNX`, `SMOVE` and `LMOVE` are atomic.",
        _command("MSET"),
        _on_five_nodes("commands_on_several_keys_are_atomic"),
    ),
    Guarantee(
        "A pipeline's commands take effect in order.",
        _guide("scripting", "interact/programmability/eval-intro"),
        _simulated("redis_storms", "storms_keep_every_promise_in_one_group_without_locks"),
    ),
)

_KEYS = (
    Guarantee(
        "A key expires within a millisecond of its deadline.",
        EXPIRE,
        _simulated(
            "redis_guarantees",
            "a_key_expires_within_a_millisecond_of_its_deadline_at_every_node",
        ),
        Difference("The serving node's clock decides.", EXPIRY, Reason.FAILOVER),
    ),
    Guarantee(
        "A deadline outlasts changes of the value, and moves with `RENAME`.",
        EXPIRE,
        _on_five_nodes("a_deadline_outlasts_changes_of_the_value_and_moves_with_its_key"),
    ),
    Guarantee(
        "No key expires in the middle of a script.",
        SCRIPTS,
        _on_five_nodes("no_key_expires_in_the_middle_of_a_script"),
        is_confirmed=False,
    ),
    Guarantee(
        "No key expires in the middle of a transaction.",
        TRANSACTIONS,
        _in_one_group("no_key_expires_in_the_middle_of_a_transaction"),
        is_confirmed=False,
    ),
    Guarantee(
        "Keys with one deadline expire together, even for `MGET`.",
        EXPIRE,
        _in_one_group("keys_with_one_deadline_expire_together"),
        is_confirmed=False,
    ),
    Guarantee(
        "`SCAN` ends, and returns every key that exists throughout, but none deleted earlier.",
        SCAN,
        _on_five_nodes(
            "a_scan_returns_every_key_that_exists_throughout_and_none_that_was_gone"
        ),
    ),
    Guarantee(
        "A scan of a changing collection returns every member that stays.",
        SCAN,
        _on_five_nodes("a_scan_of_a_changing_collection_returns_every_member_that_stays"),
    ),
    Guarantee(
        "That also holds if the collection is rewritten.",
        SCAN,
        _of_door(
            "programs/test_member_scans",
            "a_scan_of_a_rewritten_collection_ends_and_misses_no_member",
        ),
        Difference(
            "A scan that must end can miss members after seven rewrites.",
            "resp.md#scans-of-collections",
            Reason.NO_CURE,
        ),
        is_confirmed=False,
    ),
    Guarantee(
        "And if one transaction removes a member and adds it again.",
        SCAN,
        _of_door(
            "programs/test_member_scans",
            "a_scan_returns_the_members_that_transactions_remove_and_add_again",
        ),
        is_confirmed=False,
    ),
    Guarantee(
        "`KEYS` and `DBSIZE` show one moment.",
        SCAN,
        _simulated("one_moment", "jobs_that_move_are_seen_once_through_elections_and_restarts"),
        is_confirmed=False,
    ),
    Guarantee(
        "`FLUSHDB` deletes the keys that exist when it is called.",
        _command("FLUSHDB"),
        _simulated(
            "one_moment", "a_flush_of_too_many_keys_gives_notice_and_ends_with_one_step"
        ),
    ),
    Guarantee(
        "`FLUSHALL` never fails.",
        _command("FLUSHALL"),
        difference=Difference(
            "It needs every node, and otherwise fails with an error.", COMMANDS, Reason.HARMLESS
        ),
    ),
)

_BLOCKING_POPS = (
    Guarantee(
        "A popped element goes to one client only.",
        BLPOP,
        _simulated("collection_storms", "storms_are_linearizable"),
    ),
    Guarantee(
        "A pop that times out has taken nothing.",
        BLPOP,
        _on_five_nodes("pops_that_time_out_neither_lose_nor_repeat_an_element"),
    ),
    Guarantee(
        "A popped element reaches its client, although the server stalls.",
        BLPOP,
        _simulated(
            "deadline_renewal", "a_pop_that_was_logged_reaches_its_client_after_a_long_stall"
        ),
        Difference(
            "The node waits for 30 s.",
            "retries.md#how-long-rediss-clients-wait",
            Reason.FAILOVER,
        ),
        is_confirmed=False,
    ),
    Guarantee(
        "A blocking pop takes from its first key that has elements.",
        BLPOP,
        _in_one_group("a_blocking_pop_takes_from_its_first_key_that_has_elements"),
    ),
    Guarantee(
        "The client that has waited longest is served first.",
        BLPOP,
        _simulated(
            "turn_storms",
            "the_longest_waiter_of_any_node_is_served_through_elections_and_deaths",
        ),
        Difference("It can lose a turn beside a node's death.", WHICH, Reason.FAILOVER),
    ),
    Guarantee(
        "If a transaction fills several keys, the one filled first is served.",
        BLPOP,
        difference=Difference(
            "The first that the pop names is served.", WHICH, Reason.HARMLESS
        ),
    ),
    Guarantee(
        "A waiter is served only after the whole push or transaction.",
        BLPOP,
        _on_five_nodes("a_waiter_is_served_only_after_the_whole_transaction"),
    ),
    Guarantee(
        "A waiter is served before the next command runs.",
        BLPOP,
        difference=Difference(
            "That command may still see the element, or a new pop take it.",
            WHEN,
            Reason.HARMLESS,
        ),
    ),
    Guarantee(
        "Any command that fills a key ends the wait for it.",
        BLPOP,
        _simulated("redis_guarantees", "any_command_that_fills_a_key_ends_the_wait_for_it"),
        is_confirmed=False,
    ),
    Guarantee(
        "`CLIENT UNBLOCK` answers 1 only if it ended the wait.",
        _command("CLIENT UNBLOCK"),
        difference=Difference("The client may still be served.", WHEN, Reason.HARMLESS),
    ),
)

_STREAMS = (
    Guarantee(
        "Stream ids are unique, rise, and tell the time.",
        XADD,
        _on_five_nodes("stream_ids_are_unique_rise_and_tell_the_time"),
    ),
    Guarantee(
        "An entry's fields keep their order.",
        XADD,
        _on_five_nodes("the_fields_of_an_entry_keep_their_order"),
    ),
    Guarantee(
        "A reader that continues from its last id misses no entry.",
        XREAD,
        _on_five_nodes("a_reader_that_goes_on_from_its_last_id_misses_no_entry"),
    ),
    Guarantee(
        "`$` means every entry that is added after the command.",
        XREAD,
        _of_door(
            "execution/test_tailing",
            "a_reader_of_many_streams_gets_an_entry_that_is_added_soon_after",
        ),
        Difference(
            "It takes effect one round trip later, as on a slower network.",
            "resp.md#the-meaning-of-",
            Reason.HARMLESS,
        ),
    ),
    Guarantee(
        "All blocked readers get a new entry as soon as it is added.",
        XREAD,
        _simulated(
            "redis_guarantees", "every_blocked_reader_of_a_stream_gets_a_new_entry_at_once"
        ),
        Difference(
            "They can miss one that the next command removes, as does a reader between two calls.",
            WHEN,
            Reason.HARMLESS,
        ),
    ),
    Guarantee(
        "A group's blocked consumers are served in turn.",
        _guide("streams", "data-types/streams"),
        _simulated("turn_storms", "the_waiters_of_all_nodes_are_served_in_turn[stream]"),
        Difference("One can lose a turn beside a node's death.", WHICH, Reason.FAILOVER),
    ),
    Guarantee(
        "An entry goes to one consumer of a group, and only into its history.",
        _command("XREADGROUP"),
        _on_five_nodes(
            "a_group_gives_each_entry_to_one_consumer_which_alone_has_it_in_its_history"
        ),
    ),
    Guarantee(
        "Of simultaneous claims, one succeeds.",
        _command("XCLAIM"),
        _on_five_nodes("of_simultaneous_claims_one_succeeds"),
    ),
)

_MESSAGES = (
    Guarantee(
        "Subscribers hear one connection's messages in order.",
        PUBSUB,
        _on_five_nodes("subscribers_hear_the_messages_of_one_connection_in_order"),
    ),
    Guarantee(
        "All subscribers hear a channel in the same order.",
        PUBSUB,
        _simulated(
            "message_order", "subscribers_of_five_nodes_hear_one_order_through_elections"
        ),
        Difference(
            "A node that is cut off from the leader may hear another.",
            "resp.md#order-of-messages",
            Reason.FAILOVER,
        ),
        is_confirmed=False,
    ),
    Guarantee(
        "A subscription begins and ends with its reply.",
        PUBSUB,
        _on_five_nodes("a_subscription_begins_and_ends_with_its_reply"),
        is_confirmed=False,
    ),
    Guarantee(
        "A message is heard only after its sender's earlier writes.",
        TRANSACTIONS,
        _on_five_nodes("a_message_is_heard_only_after_the_writes_that_were_sent_before_it"),
        is_confirmed=False,
    ),
    Guarantee(
        "Each command causes its documented keyspace events.",
        EVENTS,
        "tests/clients/redis/test_keyspace_events.py::test_events_are_those_of_redis",
        Difference(
            "Events for key misses are refused, and a few rare cases differ.",
            "resp.md#keyspace-events",
            Reason.HARMLESS,
        ),
    ),
    Guarantee(
        "A key that expires causes one `expired` event.",
        EVENTS,
        _simulated(
            "message_order", "a_key_that_is_written_just_after_its_expiry_has_its_expired_event"
        ),
    ),
    Guarantee(
        "A key's events arrive in the order of its writes.",
        EVENTS,
        _simulated("message_order", "a_key_has_its_events_in_the_order_of_its_writes"),
        is_confirmed=False,
    ),
    Guarantee(
        "An invalidation follows the reply that it makes stale.",
        _guide("caching", "manual/client-side-caching"),
        _simulated("caches", "no_cache_is_stale_after_a_storm"),
    ),
)

_CONNECTIONS = (
    Guarantee(
        "A client's id is never repeated, and later connections have greater ones.",
        _command("CLIENT ID"),
        "tests/clients/redis/test_client_ids.py"
        "::test_another_nodes_client_id_is_refused_as_the_target_of_a_redirect",
        Difference(
            "Ids rise only within one run of one node.", "resp.md#client-ids", Reason.FAILOVER
        ),
    ),
    Guarantee(
        "A connection is never closed in the middle of a command.",
        _command("CLIENT KILL"),
        _simulated(
            "redis_guarantees",
            "a_killed_connection_is_closed_only_after_the_reply_to_its_running_command",
        ),
    ),
    Guarantee(
        "The data does not change during a pause.",
        _command("CLIENT PAUSE"),
        difference=Difference(
            "Running commands, expiry and other protocols go on.", COMMANDS, Reason.HARMLESS
        ),
    ),
    Guarantee(
        "`WAIT` counts the replicas that have the connection's writes.",
        _command("WAIT"),
        difference=Difference(
            "It answers at once, since a majority already has them.", COMMANDS, Reason.HARMLESS
        ),
    ),
    Guarantee(
        "The ids of the slow log are unique.",
        _command("SLOWLOG GET"),
        difference=Difference("Each node has its own log.", COMMANDS, Reason.FAILOVER),
    ),
)

SECTIONS = (
    Section(
        "Redis",
        (
            *_TRANSACTIONS_AND_SCRIPTS,
            *_KEYS,
            *_BLOCKING_POPS,
            *_STREAMS,
            *_MESSAGES,
            *_CONNECTIONS,
        ),
    ),
)

"""The guarantees of SQS and SNS."""

from tests.guarantees.rows import Guarantee, Section, Source

_OWN = "tests/simulation/guarantees/test_sqs.py::"
_STORMS = (
    "tests/simulation/test_queue_storms.py::test_storms_keep_every_promise_while_consumers_fail"
)


def _guide(page: str) -> Source:
    return Source(
        "guide",
        f"https://docs.aws.amazon.com/AWSSimpleQueueService/latest/SQSDeveloperGuide/{page}.html",
    )


def _api(operation: str) -> Source:
    return Source(
        operation,
        f"https://docs.aws.amazon.com/AWSSimpleQueueService/latest/APIReference/API_{operation}.html",
    )


def _sns_guide(page: str) -> Source:
    return Source("guide", f"https://docs.aws.amazon.com/sns/latest/dg/{page}.html")


def _sns_api(operation: str) -> Source:
    return Source(operation, f"https://docs.aws.amazon.com/sns/latest/api/API_{operation}.html")


SECTIONS = (
    Section(
        "SQS and SNS",
        (
            Guarantee(
                "An acknowledged message is delivered at least once.",
                _guide("standard-queues"),
                test=_STORMS,
                is_confirmed=False,
            ),
            Guarantee(
                "A message is hidden during its delay and visibility timeout, and each receipt is new.",
                _guide("sqs-visibility-timeout"),
                test=f"{_OWN}test_a_message_is_hidden_during_its_delay_and_its_visibility_timeout",
                is_confirmed=False,
            ),
            Guarantee(
                "A FIFO group is delivered in order, and waits while a message is in flight.",
                _guide("FIFO-queues-understanding-logic"),
                test=_STORMS,
            ),
            Guarantee(
                "A FIFO queue never delivers a deleted message again.",
                _guide("FIFO-queues-exactly-once-processing"),
                test=_STORMS,
                is_confirmed=False,
            ),
            Guarantee(
                "A batch enters a FIFO queue in its order.",
                _api("SendMessageBatch"),
                test=f"{_OWN}test_a_batch_enters_a_fifo_queue_in_its_order",
            ),
            Guarantee(
                "For five minutes, a duplicate is acknowledged and dropped, even after the first was deleted.",
                _guide("FIFO-key-terms"),
                test=f"{_OWN}test_a_duplicate_is_acknowledged_and_not_delivered_for_five_minutes",
            ),
            Guarantee(
                "Sequence numbers grow within a group.",
                _api("SendMessage"),
                test=_STORMS,
            ),
            Guarantee(
                "A repeated receive attempt gets the same messages and receipts.",
                _api("ReceiveMessage"),
                test=f"{_OWN}test_a_repeated_receive_attempt_gets_the_same_messages_and_receipts",
            ),
            Guarantee(
                "A message becomes a dead letter after its last allowed receive.",
                _guide("sqs-dead-letter-queues"),
                test=_STORMS,
            ),
            Guarantee(
                "A standard dead letter keeps its age, and a FIFO one starts anew.",
                _guide("setting-up-dead-letter-queue-retention"),
                test=f"{_OWN}test_a_standard_dead_letter_keeps_its_age_and_a_fifo_one_starts_anew",
            ),
            Guarantee(
                "A queue has one redrive at a time, which moves a group's oldest first.",
                _guide("sqs-configure-dead-letter-queue-redrive"),
                test=f"{_OWN}test_a_queue_has_one_redrive_at_a_time_which_keeps_each_groups_order",
                is_confirmed=False,
            ),
            Guarantee(
                "A long poll ends once there is a message.",
                _guide("sqs-short-and-long-polling"),
                test=f"{_OWN}test_a_long_poll_at_any_node_ends_once_there_is_a_message",
                is_confirmed=False,
            ),
            Guarantee(
                "A purge takes all earlier messages, including those in flight.",
                _api("PurgeQueue"),
                test=f"{_OWN}test_a_purge_takes_all_earlier_messages_and_no_later_one",
                is_confirmed=False,
            ),
            Guarantee(
                "A FIFO queue's new delay applies to the messages in it.",
                _guide("sqs-delay-queues"),
                test=f"{_OWN}test_a_fifo_queues_new_delay_applies_to_the_messages_in_it",
                is_confirmed=False,
            ),
            Guarantee(
                "Creating a queue, topic or subscription again changes nothing.",
                _sns_api("CreateTopic"),
                test=f"{_OWN}test_creating_a_queue_topic_or_subscription_again_changes_nothing",
            ),
            Guarantee(
                "Tokens lead through all queues, topics and subscriptions.",
                _api("ListQueues"),
                test=f"{_OWN}test_tokens_lead_through_lists_whose_pages_are_deleted",
                is_confirmed=False,
            ),
            Guarantee(
                "Every subscription whose filter matches gets the message.",
                _sns_guide("fifo-message-grouping"),
                test=_STORMS,
            ),
            Guarantee(
                "A FIFO topic keeps a batch's order, and drops duplicates within and across batches.",
                _sns_api("PublishBatch"),
                test=f"{_OWN}test_a_fifo_topic_keeps_a_batchs_order_and_drops_duplicates",
            ),
            Guarantee(
                "All queues get a topic's group in one order, with growing sequence numbers.",
                _sns_guide("fifo-message-grouping"),
                test=f"{_OWN}test_all_queues_get_a_group_in_the_order_of_its_sequence_numbers",
            ),
            Guarantee(
                "What a queue cannot take goes to the subscription's dead-letter queue.",
                _sns_guide("sns-dead-letter-queues"),
                test=f"{_OWN}test_what_a_queue_cannot_take_goes_to_the_subscriptions_dead_letter_queue",
                is_confirmed=False,
            ),
        ),
    ),
)

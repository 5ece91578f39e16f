"""Format 7 appends a Kafka topic's defaults to its row; rows without them are read too."""

import msgspec

from anel.doors.kafka.topics.topic import Topic

FOR_EVER = {"retention.ms": "-1"}
FORMAT_6 = ["orders", bytes(16), 3, FOR_EVER, 1, False]
FORMAT_7 = [*FORMAT_6, FOR_EVER, ["retention.ms"]]


def test_both_forms_of_a_topic_have_its_retention():
    old, new = (msgspec.convert(each, Topic) for each in (FORMAT_6, FORMAT_7))
    assert old.policy == new.policy == new.with_settings({}).policy
    assert (old.own_settings, new.own_settings) == (FOR_EVER, {})
    assert msgspec.msgpack.encode(new.with_settings({})) == msgspec.msgpack.encode(
        [*FORMAT_7, ""]
    )

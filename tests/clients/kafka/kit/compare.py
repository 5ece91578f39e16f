"""Sends the same seeded requests to Anel and to Apache Kafka, and reports where they differ.

    ANEL_KAFKA_JARS=FOLDER python -m tests.clients.kafka.kit.compare --requests 20000

Both run as one broker on loopback; `bench.servers.kafka_broker` says where the jars come from.
Whole responses are compared, except for messages, random ids and addresses. The exit code is 1 if
`EXPLAINED` does not cover a difference. Each kind of difference is printed with one example.
"""

import argparse
import re
import sys
import tempfile
import time
from collections import Counter
from functools import partial
from pathlib import Path
from unittest.mock import patch

from anel.config import Kafka, NodeConfig
from anel.testing import local_ring
from bench.servers import kafka_broker
from tests.clients.kafka.kit import random_consumers, random_groups, random_requests
from tests.clients.kafka.kit.random_requests import Both, Diverged
from tests.kit.kafka import Wire

SCENARIOS = random_requests.SCENARIOS | random_groups.SCENARIOS | random_consumers.SCENARIOS
# The reason, and a pattern for a difference as it is printed. docs/reference/kafka.md refers here.
EXPLAINED = {
    "the leader epoch is one number for the ring": (
        r"^(Metadata|DescribeTopicPartitions)\S+leader_epoch "
    ),
    "a negative leader epoch other than -1 is refused": r"^Fetch\S+error_code 74 / .*epoch': -2",
    "Kafka lists aborted transactions behind the batches that it returns": r"^Fetch.aborted ",
    "an abort without participants has no start time": r"^DescribeTransactions.has_begun Anel F",
    "only a batch with sequence 0 adds its partition": r"^Produce\S+error_code 45 / 0 .* v12 ",
    "there are no internal topics": r"^DescribeTransactions.topics .*__consumer_offsets",
    "Kafka fails with an unknown error on a topic without a name": (
        r"^DescribeTopicPartitions.*'name': ''"
    ),
    "a request with two faults may be told of the other one": (
        r"^\S+error_code ((47|48|120) / (3|12)|12 / (22|25|27|48|82)|(25|82) / 23"
        r"|(3|17) / (40|42)|(3|75) / 35|21 / (3|76|87)|87 / 76) "
    ),
    "a refused batch is not always told the log's start": (
        r"^Produce\S+log_start_offset\s+Anel (-1 |\d+ Kafka -1 )"
    ),
    "only the partitions of its transaction know that a producer was fenced": (
        r"^Produce\S+error_code (48|120) / 47 .*'is_former': True"
    ),
    "Kafka remembers the sequence of a batch that it refused for want of a transaction": (
        r"^Produce\S+error_code 0 / 45 .*'follows_refusal': True"
    ),
    "Kafka gives a repeated batch its own timestamp as the append time": (
        r"^Produce\S+log_append_time_ms\s+Anel True"
    ),
    "deleted records free their bytes without waiting for a segment": r"^\S+size_bytes",
    "Kafka may find the greatest timestamp in a deleted record": (
        r"^ListOffsets\S+\.(offset|timestamp) .*'wanted_timestamp': -3"
    ),
    "a fetch that lists no aborted transactions has an empty list or null": (
        r"^Fetch\S+aborted_transactions Anel \[\] Kafka None"
    ),
    "a resource that is named twice gets its error once": (
        r"^\S+resources Anel \[{'error_code': 42[^}]*}\] Kafka"
    ),
    "the lists of throttled replicas have no effect, and are not checked": (
        r"error_code 0 / 40 .*throttled.replicas"
    ),
    "Kafka sets min.insync.replicas for the cluster": r"^\S+min.insync.replicas.source",
    "a member that waits for a partition is told to ask again sooner": (
        r"^ConsumerGroupHeartbeat.heartbeat_interval_ms Anel 500 Kafka 5000 "
    ),
    "Kafka fails with an unknown error on an epoch without a member id": (
        r"^OffsetFetch\S+error_code 25 / -1 .*'member_id': None"
    ),
    "a member that gives up a partition which is in its target again gets it back at once": (
        r"^(ConsumerGroupHeartbeat|SyncGroup).assignment.*'has_revoked': True"
    ),
    "after a downgrade a classic member holds what it was given, and in Kafka its target": (
        r"^ConsumerGroupHeartbeat.assignment.*'classic': 'PreparingRebalance'"
    ),
    "the successor of a static member does not inherit its rack": (
        r"^ConsumerGroupDescribe\S+rack_id Anel None "
    ),
    "a group's epoch goes on when it changes its protocol, and rises with every upgrade": (
        r"^ConsumerGroupHeartbeat.member_epoch .*'member_epoch': 0.*'classic': '(?!Dead)"
        r"|^JoinGroup.generation_id .*'was_empty': True"
    ),
    "no operations are listed for a missing topic": r"^\S+authorized_operations\s+Anel -2",
}


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--requests", type=int, default=5_000)
    parser.add_argument("--seed", type=int, default=0, help="of the first scenario")
    parser.add_argument("--only", nargs="+", choices=SCENARIOS, default=list(SCENARIOS))
    options = parser.parse_args()
    # Without the delay in either broker, no answer depends on how fast a scenario is played.
    config = partial(NodeConfig, kafka=Kafka(initial_rebalance_delay_ms=0))
    with (
        patch.object(local_ring, "NodeConfig", config),
        tempfile.TemporaryDirectory() as folder,
        kafka_broker(Path(folder)) as broker,
        local_ring.LocalRing(1, durability="none", replication=1) as ring,
    ):
        if broker is None:
            parser.error("set ANEL_KAFKA_JARS")
        both = Both(lambda: Wire(ring.nodes[0].address("kafka")), lambda: Wire(broker.kafka[0]))
        started, seed = time.monotonic(), options.seed
        while both.requests.total() < options.requests:
            try:
                SCENARIOS[options.only[seed % len(options.only)]](both, seed)
            except Diverged:
                both.reconnect()
            seed += 1
        both.close()
    print(f"{both.requests.total()} requests in {time.monotonic() - started:.0f} s:")
    print(", ".join(f"{name} {count}" for name, count in both.requests.most_common()))
    return report(both.differences)


def report(differences):
    counts, examples = Counter(), {}
    for kind, example in differences:
        text = f"{kind} {example}"
        reason = next(
            (why for why, form in EXPLAINED.items() if re.search(form, text, re.S)), None
        )
        counts[reason or kind] += 1
        if reason is None:
            examples[kind] = min(examples.get(kind, example), example, key=len)
    for kind, count in counts.most_common():
        print(f"{count:6} {'UNEXPLAINED ' * (kind in examples)}{kind}")
        if kind in examples:
            print(f"       {examples[kind][:700]}")
    return 1 if examples else 0


if __name__ == "__main__":
    sys.exit(main())

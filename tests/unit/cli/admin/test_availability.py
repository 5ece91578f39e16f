"""`anel status` says briefly which requests work, and which losses would stop them."""

import pytest

from anel.cli.admin.availability import loss_facts, works_text


def keyspace(name, quorum=1, **more):
    levels = {"ONE": 1, "QUORUM": quorum}
    return {"name": name, "replication": 3, "first_copy": False, "levels": levels} | more


@pytest.mark.parametrize(("quorum", "text"), [(0.5, "50.0 % of keys"), (0, "no writes")])
def test_redis_works_only_where_a_majority_does(quorum, text):
    keyspaces = [keyspace("redis", quorum, needs_majority=True), keyspace("shop", quorum)]
    of_redis, of_shop = works_text(keyspaces).splitlines()
    assert of_redis.startswith(f"redis (replication 3): {text}")
    assert of_shop.startswith("shop (replication 3): ONE")


@pytest.mark.parametrize(
    ("every_copy", "full_share", "text"),
    [
        (1, 0, "reads and writes"),
        (0, 0, "writes, and reads that need only a majority"),
        (1, 1, "only reads and deletions, since disks are full"),
    ],
)
def test_redis_has_no_levels_of_cql(every_copy, full_share, text):
    redis = keyspace("redis", needs_majority=True, full_share=full_share)
    redis["levels"]["ALL"] = every_copy
    assert works_text([redis]) == f"redis (replication 3): {text}"


@pytest.mark.parametrize(
    ("quorum", "text"),
    [(1, "reads and writes"), (0, "no writes or reads, for lack of a majority")],
)
def test_the_other_protocols_have_only_reads_that_need_a_majority(quorum, text):
    items = keyspace("dynamodb", quorum, needs_majority=True)
    items["levels"]["ALL"] = 0
    assert works_text([items]) == f"dynamodb (replication 3): {text}"


def test_many_keyspaces_are_counted():
    text = works_text([keyspace(name) for name in ("anel_buckets", *"bcdefg")])
    assert text == "b, c, d and 4 more keyspaces (replication 3): ONE, QUORUM"


def test_a_fatal_loss_is_not_listed_as_survived():
    assert loss_facts(["the loss of a rack", "not the loss of a node, which would stop k"]) == [
        ("survives", "the loss of a rack"),
        ("exposed to", "the loss of a node, which would stop k"),
    ]

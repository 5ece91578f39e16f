"""Buckets: a value that a write has replaced does not come back.

Source: docs/design/write-and-read.md#multi-value-maps.
"""

from functools import partial

from anel.data.bucket_rows import stamp_of
from anel.data.schema.schema import BUCKETS, BUCKETS_TABLE
from anel.doors.http.buckets import buckets
from anel.doors.http.buckets.buckets import Buckets, Content, Place
from anel.doors.http.buckets.context import NOTHING, Context
from anel.doors.kit.ring import spawn
from anel.simulation.doors import backend_of
from anel.simulation.storms.bucket_storm import BucketStorm
from tests.kit.ring import WAIT_MS, WholeRing
from tests.simulation.scenarios.bugs.bug import Bug
from tools.soak_courses import COURSES

CART = Place("carts", "ana")


def a_value_is_deleted_through_a_node_whose_clock_is_behind_its_writers(_):
    town = WholeRing(rows=0)
    writer, deleter = (
        Buckets(backend_of(node), node.env.random.randbytes) for node in map(town.node, (0, 1))
    )

    def call(method, *arguments):
        return partial(spawn, partial(method, CART, *arguments))

    town.outcome(call(writer.read))  # The first request creates the table.
    assert town.world.run(WAIT_MS, lambda: knows_buckets(town))
    town.cut((0, 1), (2, 1))  # Any message would carry the writer's clock.
    town.ring.skew(0, 400_000)
    seen = town.outcome(call(writer.write, Content(b"milk", "text/plain"), NOTHING))
    assert town.node(1).clock.now() < stamp_of(seen.dots[0])
    deletion = town.begin(call(deleter.write, None, seen))
    town.world.heal()
    assert town.world.run(WAIT_MS, lambda: deletion == [Context()])
    found = town.outcome(call(writer.read))
    return [f"{each.value} was deleted, and is read" for each in found.versions]


def knows_buckets(town):
    return all(town.node(index).schema.table(BUCKETS, BUCKETS_TABLE) for index in range(3))


def a_deletion_lies_below_what_it_replaces(patch):
    """The deletion has its own node's timestamp, whatever that of the value is."""
    patch.setattr(buckets, "stamp_of", lambda _: 0)
    patch.setattr(buckets, "WRITE_ID_LIFETIME_S", 0)


def bucket_storm(seed):
    return BucketStorm(COURSES["buckets"].options(seed).script())


def storm(seed):
    return bucket_storm(seed).run().complaints


BUGS = (
    Bug(
        a_deletion_lies_below_what_it_replaces,
        a_value_is_deleted_through_a_node_whose_clock_is_behind_its_writers,
        "was deleted, and is read",
        storm,
    ),
)

"""Change streams of tables: each change appears once, and a row's changes are in order.

::

    the write   adds its change to an outbox, a hidden cell in the same partition      `outbox`
    APPEND      gives each change of the outbox the shard's next number, unless the    `shards`
                shard's mark for the row shows that it has this change already
    CLEAR       removes the appended changes from the outbox

A change leaves the outbox only once it is in the shard, and is never sent without the earlier
ones. The node that coordinated the write runs both steps immediately (`relay`). An outbox makes
its row due, so the sweeper runs them if that node dies.

The leader decides whether a write is recorded, since its coordinator's schema may be older than the
stream. `enabling` makes sure that the leader's is not.

The streams of a deleted DynamoDB table stay for a day (`outliving`); other drops erase them (`dropped`).

DynamoDB keeps an outbox in each item's row, and CQL one in each partition's static row.
DynamoDB Streams, functions and Kafka's topics read the shards.

In CQL's own rows, a hidden cell would keep a deleted row alive for every reader, index and view.
CQL's images are made at the write, so that later changes of the schema do not alter them.

Source: docs/design/aws.md#streams.
"""

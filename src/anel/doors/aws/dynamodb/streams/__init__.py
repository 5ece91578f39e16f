"""DynamoDB Streams: each change of an item once, and in order for that item.

::

    the write   adds its change to the item's outbox, a hidden cell in the same row   `outbox`
    APPEND      gives each change of the outbox the shard's next number, unless the   `shards`
                shard's mark for the item shows that it has this change already
    CLEAR       removes the appended changes from the outbox

A change leaves the outbox only once it is in the shard, and is never sent without those before it.
The node that took the write runs both steps at once (`relay`). An outbox makes its row due, so the
sweeper runs them if that node dies. `service` is the API through which clients read the shards.
"""

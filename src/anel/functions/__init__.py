"""Functions: calls Lambda handlers for clients, and with the records of streams, topics and queues.

::

    Runner                  the functions of one node
      Function              calls the handler through an `Invoker`; keeps counters and output
        EventPoller         takes the asynchronous invocations from the function's own queue
        QueuePoller         receives, calls, and deletes what succeeded
        ShardFinder         waits for the stream or topic, and starts for each shard a
          ShardLease        which stores owner and checkpoint, and while it is held runs a
            ShardPoller     which reads, calls, retries, and moves the position
      Balancer              moves shards from nodes that hold too many

Nothing here starts a process, so all of it runs in the simulation. `anel.runtime.functions` has
the processes.

Source: docs/design/aws.md#functions.
"""

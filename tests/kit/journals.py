"""A real store with its real journal and thread, whose callbacks run when a test waits."""

import time
from contextlib import contextmanager
from queue import SimpleQueue
from types import SimpleNamespace

from anel.runtime.journal_thread import JournalThread
from tests.unit.storage.rows import die, open_store


class JournaledStore:
    def __init__(self, path):
        self.store = open_store(path)
        self.posted = SimpleQueue()
        env = SimpleNamespace(now_ns=time.monotonic_ns, post_from_thread=self.posted.put)
        self.thread = JournalThread(path / "live", env, die)
        self.store.keep_journal(self.thread)

    def open_journal(self):
        self.store.journal.prepare()
        self.posted.get(timeout=60)()
        self.store.write_rows({}, ())

    def put(self, name, value):
        """Write a named state through the journal, and wait until it is durable."""
        if not self.store.put_journaled(name, value, None):
            self.store.write_rows({}, ())  # That frees the other half.
            assert self.store.put_journaled(name, value, None)
        self.thread.when_synced(lambda: None)
        self.posted.get(timeout=60)()

    def store_all(self):
        self.store.write_rows({}, ())
        self.store.when_durable(lambda: None)


@contextmanager
def journaled_store(path):
    opened = JournaledStore(path)
    try:
        opened.open_journal()
        yield opened
    finally:
        assert opened.thread.close()
        opened.store.close()

"""On a node's PYTHONPATH, this makes a round of the scrub and a lasting error take seconds."""

import os

from anel.storage.integrity import scrub_progress, triage
from anel.storage.rocks import RocksStore

RocksStore.SCRUB_RECORDS_PER_S *= 100
scrub_progress.SAVE_PERIOD_S = 1
triage.LASTING_NS = int(os.environ.get("LASTING_S", "120")) * 1_000_000_000

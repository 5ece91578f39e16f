"""Run one ring as a small team would, upgrade it on the way, and report every fault."""

import argparse
import shutil
import signal
import sys
import tempfile
import traceback
from pathlib import Path

from tests.deployment.hour.run import play

# A shorter run writes too little before the upgrade, and a longer one outlasts Celery's results.
MINUTES_MIN, MINUTES_MAX = 1, 20 * 60


def main():
    parser = argparse.ArgumentParser(
        prog="python -m tests.deployment.hour", description=__doc__
    )
    parser.add_argument("--minutes", type=float, default=60, help="how long the loads run")
    parser.add_argument("--keep", action="store_true", help="keep the folder of a good run too")
    options = parser.parse_args()
    if not MINUTES_MIN <= options.minutes <= MINUTES_MAX:
        parser.error(f"--minutes must be from {MINUTES_MIN} to {MINUTES_MAX}")
    if not shutil.which("haproxy"):
        parser.error("haproxy is not on the PATH: install HAProxy 2.6 or newer")
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:  # As it is under nohup.
            signal.signal(number, signal.default_int_handler)

    folder = Path(tempfile.mkdtemp(prefix="anel-hour-"))
    kept = f"The data, the logs and the journal are in {folder}."
    print(f"Starting a ring in {folder}", flush=True)
    try:
        faults = play(folder, options.minutes * 60)
    except KeyboardInterrupt:
        print(f"\nInterrupted. {kept}")
        return 130
    except Exception:  # noqa: BLE001 - Whatever ended the run, its folder is the evidence.
        traceback.print_exc()
        print(f"\nFAILED: the run did not finish. {kept}")
        return 1
    if faults:
        print(f"\nFAILED. Faults: {len(faults)}. {kept}")
        return 1
    print("\nPassed: there was no fault, and every acknowledged write was read back.")
    if not options.keep:
        shutil.rmtree(folder)
    return 0


if __name__ == "__main__":
    sys.exit(main())

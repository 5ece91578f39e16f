"""Play a range of seeds: a healthy ring must answer, and do what is due on time."""

import argparse
import gc
import sys
import time
from collections import Counter

from tests.simulation.liveness.run import Plan, draw, play


def _parse_options():
    parser = argparse.ArgumentParser("python -m tests.simulation.liveness", description=__doc__)
    parser.add_argument("first", type=int, help="the first seed")
    parser.add_argument("last", type=int, nargs="?", help="the last seed")
    parser.add_argument("--counts", action="store_true", help="list the checks of each kind")
    for field in Plan._fields[1:]:
        kind = Plan.__annotations__[field]
        parser.add_argument(f"--{field}", type=kind, help="overrides what the seed draws")
    return parser.parse_args()


def main():
    options = _parse_options()
    chosen = {
        field: value
        for field, value in vars(options).items()
        if field in Plan._fields and value is not None
    }
    seeds = range(options.first, (options.last or options.first) + 1)
    checks, bad_seeds = Counter(), []
    for seed in seeds:
        plan, began_s = draw(seed)._replace(**chosen), time.process_time()
        print(plan, end=" ", flush=True)
        ledger = play(plan)
        gc.collect()
        checks += ledger.checks
        print(f"{ledger.checks.total()} checks, {time.process_time() - began_s:.1f} s")
        for complaint, details in ledger.complaints.items():
            print(f"  BAD {complaint} ({len(details)}): {'; '.join(details[:3])}")
        if ledger.complaints:
            bad_seeds.append(seed)
    if options.counts:
        for kind, count in sorted(checks.items()):
            print(f"{count:7}  {kind}")
    print(f"{len(seeds)} seeds, {checks.total()} checks; bad seeds: {bad_seeds or 'none'}")
    return 1 if bad_seeds else 0


if __name__ == "__main__":
    sys.exit(main())

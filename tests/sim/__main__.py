"""`make sim SEED=n`: one seed with its story. `make soak`: new seeds for as long as asked.

Exits 1 on a violation that is not a known failure.
"""

import argparse
import random
import sys
import time
from collections import Counter

from tests.sim.bugs import BUGS
from tests.sim.plan import PLANS
from tests.sim.run import run_seed
from tests.sim.verdict import known_faults, unknown_violations, verdict


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.sim")
    parser.add_argument("--seed", type=int, help="run this seed and tell its story")
    parser.add_argument("--plan", default="cluster", choices=PLANS, help="what the seed is about")
    parser.add_argument("--bug", default="", choices=["", *BUGS], help="with a deliberate bug")
    parser.add_argument("--minutes", type=float, default=10.0, help="how long new seeds are tried")
    parser.add_argument("--quiet", action="store_true", help="the verdict and the digest only")
    options = parser.parse_args()
    if not options.minutes > 0:
        parser.error("MINUTES must be a positive number")
    if options.seed is None:
        return soak(options)
    report = run_seed(options.seed, PLANS[options.plan], story=not options.quiet, bug=options.bug)
    for line in report.story or ():
        print(line)
    print(verdict(report))
    print(report.digest)
    return 1 if unknown_violations(report) else 0


def soak(options):
    """Try seeds that nobody has tried, and name those that fail."""
    until = time.monotonic() + 60 * options.minutes
    failed = count = 0
    seeds_by_fault = Counter()
    while time.monotonic() < until:
        seed = random.SystemRandom().randrange(10**6, 10**9)
        report = run_seed(seed, PLANS[options.plan], bug=options.bug)
        count += 1
        has_failed = bool(unknown_violations(report))
        failed += has_failed
        seeds_by_fault.update(known_faults(report))
        if has_failed or not options.quiet:
            print(verdict(report), flush=True)
    for fault, seeds in seeds_by_fault.most_common():
        print(f"known, in {seeds} seeds: {fault}")
    print(f"{count} seeds, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())

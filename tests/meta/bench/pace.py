"""The machine's own pace at the moment: a fixed piece of plain Python, on all cores at once.

Theory: a virtual machine shares its cores with others, and is half as fast while they are busy. That is nowhere to be
read (it is no stolen time), but this piece of work takes as much longer as everything else.
"""

import math
import os
import subprocess
import sys
import time
from statistics import median

_REPEATS = 9


def work() -> int:
    """Numbers in and out of a dict, for some 70 ms."""
    table: dict[int, int] = {}
    total = 0
    for number in range(300_000):
        table[number % 1000] = number
        total += table.get(number * 7 % 1000, 1)
    return total


def pace_ms(scale: float = 1.0) -> float:
    """Milliseconds that the piece takes now: the median of all cores."""
    command = [sys.executable, "-m", "tests.meta.bench.pace", str(math.ceil(_REPEATS * min(scale, 1.0)))]
    started = [
        subprocess.Popen(command, stdout=subprocess.PIPE, text=True) for _ in range(os.cpu_count() or 1)
    ]
    return median(float(process.communicate()[0]) for process in started)


def main() -> None:
    """Print what one core needs."""
    took = []
    for _ in range(int(sys.argv[1])):
        start = time.perf_counter()
        work()
        took.append(1000 * (time.perf_counter() - start))
    print(median(took))


if __name__ == "__main__":
    main()

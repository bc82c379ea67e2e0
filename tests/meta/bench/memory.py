"""The memory of a set of processes."""

import re
from collections import Counter
from contextlib import suppress
from pathlib import Path

import psutil


def resident_mb(processes):
    """Their resident memory, with each page counted once.

    PSS would give a part of the mapped files to the benchmark itself, and to other agents.
    """
    files = Counter()
    anonymous = 0
    for process in processes:
        with suppress(psutil.NoSuchProcess, OSError):
            files |= Counter({each.path: each.rss - each.anonymous for each in process.memory_maps()})
            anonymous += _anonymous_bytes(process)
    return (anonymous + files.total()) / 2**20


def _anonymous_bytes(process):
    """Its share: a forked process has pages in common with its parent."""
    found = re.search(r"Pss_Anon: +(\d+)", Path(f"/proc/{process.pid}/smaps_rollup").read_text())
    return int(found[1]) * 1024 if found else 0

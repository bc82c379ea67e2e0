"""Makes a field that everybody knows count as one that came with a later version, for tests of running upgrades."""

import contextlib

from daemon.model import levels


@contextlib.contextmanager
def newer(struct, field, level):
    """As if the struct had said so all along."""
    before = struct.__dict__.get("newer")
    struct.newer = (before or {}) | {field: level}
    levels._ways.cache_clear()
    levels._readers.cache_clear()
    try:
        yield
    finally:
        if before is None:
            del struct.newer
        else:
            struct.newer = before
        levels._ways.cache_clear()
        levels._readers.cache_clear()

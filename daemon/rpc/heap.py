"""Keeps the C library from returning the buffers of a fast stream to the kernel after every few frames.

Theory: glibc shrinks its heap as soon as 128 KiB at its end are free, so each page of each frame would be a page fault:
a quarter of the time of a process that passes frames on. Once it has freed a large block, it keeps twice that size.

Source: mallopt(3), on the dynamic adjustment of M_MMAP_THRESHOLD and M_TRIM_THRESHOLD.
"""

from functools import cache

from daemon.rpc.frame_size import LARGE_CHUNK_BYTES
from daemon.rpc.frames import STREAM_CREDIT


@cache
def keep_buffers() -> None:
    """Call it when bulk data begins to flow. The block is never touched, so it takes no memory."""
    bytes(STREAM_CREDIT * LARGE_CHUNK_BYTES)

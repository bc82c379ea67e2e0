"""Chooses the size of the frames of a stream with bulk data. Pure.

Theory: large frames cost less CPU, but credit counts frames, so more data can wait on a link. On a slow one, that would
delay a node's heartbeats. So frames are large only while the stream has proved to be fast.
"""

from daemon.rpc.frames import CHUNK_BYTES

LARGE_CHUNK_BYTES = 4 * CHUNK_BYTES
#: more than the agents on the way can hold of small frames, so that no burst counts as speed.
_SAMPLE_BYTES = 16 * 2**20
_FAST_SAMPLE_S = 0.5


class FrameSize:
    def __init__(self, now_s: float) -> None:
        #: the most bytes for the next frame.
        self.limit = CHUNK_BYTES
        self._sample_began_s = now_s
        self._sample_bytes = 0

    def count(self, sent_bytes: int, now_s: float) -> None:
        self._sample_bytes += sent_bytes
        is_slow = now_s - self._sample_began_s > _FAST_SAMPLE_S
        if is_slow or self._sample_bytes >= _SAMPLE_BYTES:
            self.limit = CHUNK_BYTES if is_slow else LARGE_CHUNK_BYTES
            self._sample_began_s = now_s
            self._sample_bytes = 0

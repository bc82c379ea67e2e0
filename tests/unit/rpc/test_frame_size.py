"""Frames are large only on a fast stream."""

from daemon.rpc.frame_size import FrameSize


def test_frames_grow_with_speed_but_not_with_a_burst_and_shrink_again():
    size = FrameSize(0.0)
    size.count(8 * 2**20, 0.01)
    size.count(8 * 2**20, 8.0)
    assert size.limit == 64 * 1024
    size.count(16 * 2**20, 8.2)
    assert size.limit == 256 * 1024
    size.count(1, 9.0)
    assert size.limit == 64 * 1024

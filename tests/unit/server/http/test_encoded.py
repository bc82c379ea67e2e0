"""JSON is reused only for an equal object, and within a limit."""

from daemon.http.encoded import BYTES_MAX, EncodedCache


def test_only_an_equal_object_reuses_its_json_until_the_cache_is_full():
    cache = EncodedCache()
    first = cache.json("a", [1])
    assert cache.json("a", [1]) is first
    assert bytes(second := cache.json("a", [2])) == b"[2]"
    cache.json("b", "x" * BYTES_MAX)
    assert cache.json("a", [2]) is not second

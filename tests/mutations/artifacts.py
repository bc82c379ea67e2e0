"""Mistakes that would let a download out of its folder, to forbidden addresses, or past its checksum and limits."""

from __future__ import annotations

from tests.mutations.mutate import Mutation

_ADDRESSES = "tests/fetch/test_fetch_addresses.py"
_GUARDS = "tests/node/test_artifact_guards.py"
_CASES = "tests/node/test_artifact_cases.py"
_CACHED = "tests/node/test_artifact_cache.py"
_STAGING = "daemon/node/artifacts/staging.py"
_ARCHIVES = "daemon/fetch/archives.py"

#: (file, before, after, test file, word of the test).
_TEXTS = [
    ("daemon/fetch/addresses.py", "address.ipv4_mapped, ", "", _ADDRESSES, "clouds"),
    ("daemon/fetch/addresses.py", "in self.look_up(host, port):", "in [host]:", _ADDRESSES, ""),
    ("daemon/fetch/web.py", "if with_headers or key", "if True or key", _CASES, "redirects"),
    ("daemon/fetch/web.py", "if done < total:", "if False:", _GUARDS, "gone"),
    ("daemon/fetch/web.py", "if wanted and digest", "if False and digest", _CASES, "another_checksum"),
    ("daemon/fetch/confine.py", "    os.setgroups([])\n", "", _GUARDS, "no_rights"),
    (_ARCHIVES, 'or ".." in parts ', "", _GUARDS, "leads_out"),
    (_ARCHIVES, "if self._bytes > self._limits.unpacked_bytes:", "if False:", _GUARDS, "unfold"),
    (_STAGING, "if leaves(path[:-1], target, ways):", "if False:", _GUARDS, "leads_out"),
    (_STAGING, "if shown in self._reserved:", "if False:", _GUARDS, "private"),
    ("daemon/node/disk/command.py", " and facts.st_nlink == 1", "", _GUARDS, "executable"),
    (_STAGING, "if facts.st_uid != self._made_by:", "if False:", _GUARDS, "second_name"),
    ("daemon/node/artifacts/cache.py", 'if kind in ("md5", "sha1"):', "if False:", _CACHED, "never_change"),
    ("daemon/node/artifacts/hand.py", " if _mark(each) not in has]", "]", _CASES, "not_fetched_again"),
]  # fmt: skip

MUTATIONS = [
    Mutation(file, before, after, (tests, *(("-k", word) if word else ())))
    for file, before, after, tests, word in _TEXTS
]

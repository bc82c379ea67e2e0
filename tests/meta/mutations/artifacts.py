"""Mistakes that would let a download out of its folder, to forbidden addresses, or past its checksum and limits."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_ADDRESSES = "tests/unit/fetch/test_addresses.py"
_GUARDS = "tests/unit/node/artifacts/test_guards.py"
_CASES = "tests/unit/node/artifacts/test_cases.py"
_CACHED = "tests/unit/node/artifacts/test_cache.py"
_WHOLE = "tests/unit/fetch/test_archives.py"
_GIT = "tests/unit/fetch/test_git.py"
_PREPARED = "tests/unit/node/runner/hooks/test_order.py"
_STAGING = "daemon/node/artifacts/staging.py"
_ARCHIVES = "daemon/fetch/archives.py"
_PAYLOAD = '    HookEntry(".payload:PayloadHook", lambda c: c.task.dispatch_payload is not None),\n'
_ARTIFACTS = '    HookEntry(".artifacts:ArtifactHook", lambda c: c.task.artifacts),\n'

#: (file, before, after, test file, word of the test).
_TEXTS = [
    ("daemon/fetch/addresses.py", "address.ipv4_mapped, ", "", _ADDRESSES, "clouds"),
    ("daemon/fetch/addresses.py", "in self.look_up(host, port):", "in [host]:", _ADDRESSES, ""),
    ("daemon/fetch/web.py", "if with_headers or key", "if True or key", _CASES, "redirects"),
    ("daemon/fetch/web.py", "if done < total:", "if False:", _GUARDS, "gone"),
    ("daemon/fetch/checksums.py", "if accepted and (", "if False and (", _CASES, "another_checksum"),
    ("daemon/fetch/members.py", "        _check_padding(cast(Readable, tar.fileobj))\n", "", _WHOLE, "truncated"),
    ("daemon/fetch/members.py", "if needs_end_marker:", "if False:", _WHOLE, "truncated"),
    ("daemon/fetch/git.py", "credentials.without_credentials(order.url)", "order.url", _GIT, "written_nowhere"),
    ("daemon/fetch/credentials.py", ".{parts.scheme}://{host}.helper", ".helper", _GIT, "not_given"),
    ("daemon/node/runner/hooks/__init__.py", _PAYLOAD + _ARTIFACTS, _ARTIFACTS + _PAYLOAD, _PREPARED, "comes_first"),
    ("daemon/node/runner/hooks/chain.py", "seed=last.seed, ", "", _PREPARED, "outlast"),
    ("daemon/fetch/confine.py", "    os.setgroups([])\n", "", _GUARDS, "no_rights"),
    (_ARCHIVES, '".." in parts or ', "", _GUARDS, "leads_out"),
    (_ARCHIVES, "if self._bytes > self._limits.unpacked_bytes:", "if False:", _GUARDS, "unfold"),
    (_STAGING, "if leaves(path[:-1], target, ways):", "if False:", _GUARDS, "leads_out"),
    (_STAGING, "if shown in self._reserved:", "if False:", _GUARDS, "private"),
    ("daemon/node/disk/command.py", " and facts.st_nlink == 1", "", _GUARDS, "executable"),
    (_STAGING, "if facts.st_uid != self._made_by:", "if False:", _GUARDS, "second_name"),
    ("daemon/node/artifacts/cache.py", 'if kind in ("md5", "sha1"):', "if False:", _CACHED, "never_change"),
    ("daemon/node/runner/hooks/artifacts.py", " if _digest(each) not in done]", "]", _CASES, "not_fetched_again"),
]  # fmt: skip

MUTATIONS = [
    Mutation(file, before, after, (tests, *(("-k", word) if word else ())))
    for file, before, after, tests, word in _TEXTS
]

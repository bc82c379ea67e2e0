"""Mistakes about what a request may cost, and about parts of it that are ignored."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_LARGE = ("tests/unit/server/auth/test_large_requests.py",)
_SILENCE = ("tests/unit/server/http/test_no_silence.py",)
_ENDS = ("tests/unit/server/http/test_job_ends.py",)

_TEXTS = [
    ("daemon/http/bodies.py", "await exchange.check_caller()", "pass", _LARGE),
    ("daemon/rpc/dispatch.py", "if len(body) > LARGE_BYTES and", "if False and", _LARGE),
    ("daemon/server/endpoints/acl_policies.py", "if request.enforce and", "if False and", _LARGE),
    ("daemon/http/exchange.py", "(*fields, *ignored)", "(*fields,)", _SILENCE),
    ("daemon/http/exchange.py", "(*fields, *ignored)", "(*ignored,)", _SILENCE),
    (
        "daemon/server/endpoints/allocs.py",
        "request.reschedule and",
        "False and",
        ("tests/unit/api/test_fields_are_read.py",),
    ),
    ("daemon/state/apply/settings.py", "takes_ended and _has_tasks(draft, job)", "False", _ENDS),
]

MUTATIONS = [Mutation(path, right, wrong, tests) for path, right, wrong, tests in _TEXTS]

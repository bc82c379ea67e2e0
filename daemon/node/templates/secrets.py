"""What `secret`, `secrets` and `pkiCert` read in one render: the answers of a real Vault, or variables in their form.

Theory: a task without a `vault` block always reads variables, and one that is meant for a real Vault never does.
"""

import hashlib
import re
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from itertools import chain
from types import MappingProxyType
from typing import Any, NamedTuple

from daemon.api.templates import Found, SourceKind
from daemon.model.security.variable import (
    Variable,
    check_path,
    former_path_of_secret,
    path_of_secret,
    put_command,
)
from daemon.model.security.vault import is_own_path, mount_of_issue
from daemon.node.vault import answers
from daemon.node.vault.core import CALLS_MAX, WRITE, Answer, Call
from daemon.template.values import Number, Object, SecretData, Strings

_NEEDS_VAULT = "needs a real Vault; see `encamp help vault`"
#: how the template language holds bytes that are not UTF-8.
_NOT_TEXT = re.compile("[\\ud800-\\udfff]")


class VaultView(NamedTuple):
    """What the templates of a task with a `vault` block see of its session."""

    is_real: bool
    answers: Mapping[Call, Answer] = MappingProxyType({})


class Secrets:
    """The part of `Data` for secrets. `find` looks a variable, or a list of them, up in the task's namespace."""

    def __init__(
        self,
        find: Callable[[SourceKind, str], Found | None],
        vault: VaultView | None,
        namespace: str,
        job_id: str,
    ) -> None:
        self._find = find
        self._vault = vault
        self._is_real = vault is not None and vault.is_real
        self._namespace = namespace
        self._job_id = job_id
        #: all that the template has asked the session for.
        self.calls: set[Call] = set()
        #: path of a secret that is missing -> why, and what helps.
        self.reasons: dict[str, str] = {}

    def read(self, path: str) -> Mapping[str, Any] | None:
        """The fields of a secret. Raises: ValueError, InvalidInput."""
        if self._is_real:
            return _fields(self._call(Call("secret", path)))
        variable = self._variable(path)
        if variable is None:
            return None
        written = datetime.fromtimestamp(variable.modify_time_ns // 10**9, UTC)
        metadata = {
            "version": Number(variable.modify_index),
            "created_time": f"{written:%Y-%m-%dT%H:%M:%SZ}",
            "deletion_time": "",
            "destroyed": False,
            "custom_metadata": None,
        }
        fields = _fields({"request_id": hashlib.sha256(path.encode()).hexdigest()[:32]}) or {}
        return {
            **fields,
            "Data": SecretData(variable.items, {"data": dict(variable.items), "metadata": metadata}),
        }

    def write(self, function: str, path: str, arguments: Mapping[str, str]) -> Mapping[str, Any] | None:
        """Like `read`, for a call with arguments. Raises: ValueError."""
        if not self._is_real and function == "secret" and not arguments and not mount_of_issue(path):
            return self.read(path)
        if not self._is_real and not mount_of_issue(path):
            raise ValueError(
                f"with arguments, {function} writes to {path}; except for MOUNT/issue/ROLE, that {_NEEDS_VAULT}"
            )
        if self._vault is None:
            raise ValueError("a task that gets certificates needs a block `vault {}`")
        function = WRITE if function == "secret" and not arguments else function
        return _fields(self._call(Call(function, path, tuple(sorted(arguments.items())))))

    def items(self, path: str, engine: str) -> Mapping[str, str] | None:
        """The items of a `secret` block. Raises: ValueError, InvalidInput."""
        if not self._is_real:
            variable = self._variable(path)
            return variable.items if variable is not None else None
        answer = self._call(Call("secret", path))
        if answer is None:
            return None
        data = answers.member(answer, "data")
        items = answers.member(data, "data") if engine == "kv_v2" else data
        return {key: answers.written(value) for key, value in items.items()}

    def names(self, path: str) -> Sequence[str] | None:
        """The names below a path."""
        if self._is_real:
            answer = self._call(Call("secrets", path))
            keys = answers.member(answer or {}, "data").get("keys")
            return None if answer is None else [*map(str, keys)] if isinstance(keys, list) else []
        # as at level 2, for a task without the block
        mapped = (
            path_of_secret(path, "metadata") if self._vault else path.replace("/metadata", "", 1).strip("/")
        )
        found = self._find(SourceKind.VARIABLES, f"{mapped}/")
        names = (
            each.path.removeprefix(f"{mapped}/") for each in (found.variables if found is not None else ())
        )
        return sorted({name.partition("/")[0] + ("/" if "/" in name else "") for name in names})

    def _call(self, call: Call) -> dict[str, Any] | None:
        assert self._vault is not None
        if call not in self.calls and len(self.calls) == CALLS_MAX:
            raise ValueError(f"a template can read at most {CALLS_MAX} secrets")
        if _NOT_TEXT.search("".join((call.path, *chain(*call.arguments)))):
            raise ValueError(
                "the path and the arguments of a secret must be UTF-8 text; encode them with base64Encode"
            )
        self.calls.add(call)
        answer = self._vault.answers.get(call, Answer())
        if answer.text:
            return answers.parse(answer.text)
        self.reasons[call.path] = answer.problem
        return None

    def _variable(self, path: str) -> Variable | None:
        if "?" in path:
            raise ValueError(f"variables have no earlier versions, so {path} {_NEEDS_VAULT}")
        cleaned = re.sub("/+", "/", path)
        own, former = path_of_secret(cleaned), former_path_of_secret(cleaned)
        if self._vault is not None:
            check_path(own)
        elif former != own:
            found = self._find(SourceKind.VARIABLE, former)
            if found is None or found.variables or found.is_refused or former.startswith("nomad/jobs"):
                own = former
        found = self._find(SourceKind.VARIABLE, own)
        if found is None or found.variables:
            return found.variables[0] if found is not None else None
        if found.is_refused:
            command = put_command(self._namespace, own, (*found.shared_with, self._job_id), exists=True)
            self.reasons[path] = f"this job may not read the variable {own}; to allow it: {command}"
        else:
            is_own = self._vault is not None and is_own_path(own, self._namespace, self._job_id)
            command = put_command(self._namespace, own, () if is_own else (self._job_id,), exists=False)
            self.reasons[path] = f"to create it: {command}"
        return None


def _fields(answer: dict[str, Any] | None) -> dict[str, Any] | None:
    """An answer of Vault, with the names that templates use."""
    if answer is None:
        return None
    lease, auth, warnings = answers.lease_of(answer), answers.member(answer, "auth"), answer.get("warnings")
    token = answers.lease_of(auth, "client_token")
    of_token = {
        "ClientToken": token.id, "Accessor": str(auth.get("accessor", "")), "Policies": _typed(auth.get("policies")),
        "Metadata": _typed(auth.get("metadata")), "LeaseDuration": int(token.duration_s),
        "Renewable": token.is_renewable,
    }  # fmt: skip
    return {
        "Data": _typed(answers.member(answer, "data")),
        "LeaseID": lease.id,
        "LeaseDuration": int(lease.duration_s),
        "Renewable": lease.is_renewable,
        "RequestID": str(answer.get("request_id", "")),
        "Warnings": Strings(map(str, warnings) if isinstance(warnings, list) else ()),
        "Auth": Object("SecretAuth", of_token) if auth else None,
        # encamp never asks for a wrapped response
        "WrapInfo": None,
    }


def _typed(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _typed(each) for key, each in value.items()}
    if isinstance(value, list):
        return [_typed(each) for each in value]
    return Number(value) if isinstance(value, answers.Numeral) else value

"""The objects of access control: policies, roles and tokens. Pure.

Theory: a policy is stored as its text and as the rules that the leader has read from it, so no other server parses it.
A token is stored with its secret encrypted like a variable, and is found by the hash of that secret.
"""

import re
from typing import Literal

from daemon.model.base import Strict, Wire
from daemon.model.errors import InvalidInput

#: the policy for requests without a token.
ANONYMOUS = "anonymous"
MANAGEMENT: Literal["management"] = "management"
TEXT_MAX = 256
_NAME = re.compile(r"[a-zA-Z0-9-]{1,128}")


class Rule(Strict, frozen=True, kw_only=True):
    """One block of a policy."""

    #: a key of `daemon.model.security.capabilities.KINDS`.
    kind: str
    #: the label, in which `*` matches any text. For variables: that of the namespace around them.
    name: str = ""
    #: of variables.
    path: str = ""
    #: its `capabilities`, and those that its `policy` stands for.
    words: tuple[str, ...] = ()
    line: int = 0

    def __str__(self) -> str:
        """The beginning of the block, as it is written."""
        if self.kind == "variables":
            return f'path "{self.path}" in namespace "{self.name}"'
        return f'{self.kind} "{self.name}"' if self.name else self.kind


class Workload(Wire, frozen=True, kw_only=True):
    """A task, or the tasks that a policy is attached to; there, "" means all."""

    namespace: str = ""
    #: for a launched job, that of its parent.
    job_id: str = ""
    group: str = ""
    task: str = ""

    def includes(self, task: Workload) -> bool:
        """Whether a task is one of these."""
        parts = ((self.job_id, task.job_id), (self.group, task.group), (self.task, task.task))
        return self.namespace == task.namespace and all(ours in ("", theirs) for ours, theirs in parts)

    def __str__(self) -> str:
        """As a path, from the namespace on."""
        return "/".join(filter(None, (self.namespace, self.job_id, self.group, self.task)))


class PolicyStub(Wire, frozen=True, kw_only=True):
    """A policy without its rules."""

    name: str
    description: str = ""
    job_acl: Workload | None = None
    create_index: int = 0
    modify_index: int = 0


class Policy(PolicyStub, frozen=True, kw_only=True):
    """A named set of rules. `rules` is their text."""

    rules: str = ""


class ParsedPolicy(Policy, frozen=True, kw_only=True):
    """A policy as the servers store it."""

    parsed: tuple[Rule, ...] = ()


class Link(Wire, frozen=True, kw_only=True):
    """Refers to a policy by its name, or to a role by its id or name."""

    id: str = ""
    name: str = ""


class AclRole(Wire, frozen=True, kw_only=True):
    """A named set of policies. Tokens refer to its id, so it can be renamed."""

    id: str = ""
    name: str
    description: str = ""
    policies: tuple[Link, ...] = ()
    create_index: int = 0
    modify_index: int = 0


class TokenStub(Wire, frozen=True, kw_only=True):
    """A token without its secret. Its times are times of day, because they must mean the same in all regions."""

    accessor_id: str = ""
    name: str = ""
    type: Literal["client", "management"] = "client"
    policies: tuple[str, ...] = ()
    roles: tuple[Link, ...] = ()
    #: it is valid in all regions.
    global_: bool = False
    create_time_ns: int = 0
    #: 0: it does not expire.
    expiration_time_ns: int = 0
    #: the accessors of the token that has created it, of the creator of that, and so on.
    creators: tuple[str, ...] = ()
    create_index: int = 0
    modify_index: int = 0

    def is_expired(self, wall_ns: int) -> bool:
        """Whether its time is over."""
        return 0 < self.expiration_time_ns <= wall_ns


class Token(TokenStub, frozen=True, kw_only=True):
    """A token as its owner and administrators see it."""

    secret_id: str = ""

    def __repr__(self) -> str:
        """Without the secret."""
        return f"Token({self.accessor_id})"


class Sealed(Strict, frozen=True, kw_only=True):
    """A secret, encrypted with a root key."""

    key_id: str
    data: bytes


class SealedToken(TokenStub, frozen=True, kw_only=True):
    """A token as the servers store it."""

    hash: bytes
    secret: Sealed


class Bootstrapped(Strict, frozen=True, kw_only=True):
    """Records that the first management token was created. `modify_index` is the reset index."""

    create_index: int = 0
    modify_index: int = 0


def as_kind[S: Wire](kind: type[S], row: Wire, **more: object) -> S:
    """The fields of a row that another kind has too, such as its stub, with further ones."""
    shared = (name for name in kind.__struct_fields__ if name in row.__struct_fields__)
    return kind(**{name: getattr(row, name) for name in shared} | more)


def already_bootstrapped(reset_index: int) -> InvalidInput:
    """The error of a second bootstrap. Programs match on its beginning."""
    return InvalidInput(
        f"ACL bootstrap already done (reset index: {reset_index}); with an operator's key, `encamp acl token create "
        "-type management -global` creates another management token"
    )


def check_name(what: str, name: str) -> str:
    """The name of a policy, a role or a similar object. Raises: InvalidInput."""
    if not _NAME.fullmatch(name):
        raise InvalidInput(
            f"{name[:140]!r} is not a valid {what} name: use 1 to 128 letters, digits and hyphens"
        )
    return name


def check_text(what: str, text: str) -> str:
    """A description, or a name that is only for people. Raises: InvalidInput."""
    if len(text) > TEXT_MAX:
        raise InvalidInput(f"the {what} has {len(text)} characters; at most {TEXT_MAX} are allowed")
    return text

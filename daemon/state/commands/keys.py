"""Commands about keys of nodes and operators, join tokens and certificate authorities. Pure."""

from daemon.model.security.authority import Authority
from daemon.model.security.join_token import JoinToken
from daemon.model.security.key import EnrolledKey
from daemon.state.commands.base import Command


class KeyEnrol(Command, frozen=True, kw_only=True):
    """Enrols a key. The leader has checked the proof."""

    key: EnrolledKey


class KeysRevoke(Command, frozen=True, kw_only=True):
    """Revokes keys. If one of them is unknown, none is revoked."""

    ids: tuple[str, ...]


class AuthorityPut(Command, frozen=True, kw_only=True):
    """Create or replace an authority, if the stored one still has its `modify_index`; 0: there must be none."""

    authority: Authority


class JoinTokenPut(Command, frozen=True, kw_only=True):
    """Store a new join token."""

    token: JoinToken
    wall_ns: int


class JoinTokenRevoke(Command, frozen=True, kw_only=True):
    """Refuse a join token from now on."""

    id: str


class JoinTokenUse(Command, frozen=True, kw_only=True):
    """A machine joins. The leader has checked the secret."""

    id: str
    wall_ns: int
    key: str
    node_id: str = ""
    name: str = ""

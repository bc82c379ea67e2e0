"""The list of join tokens. Pure."""

from daemon.api.joining import JOIN_TOKEN_LIST
from daemon.cli.terminal.text import clean, iso
from daemon.cli.views.listing import Field, Listing
from daemon.model.security.join_token import JoinToken


def _role(token: JoinToken, now_ns: int) -> str:
    return f"{token.role}, ingress" if token.ingress else token.role


def _uses(token: JoinToken, now_ns: int) -> str:
    return f"{token.uses} of {token.max_uses}" if token.max_uses else str(token.uses)


JOIN_TOKENS: Listing[JoinToken] = Listing(
    name="join_tokens",
    plural="join tokens",
    operation=JOIN_TOKEN_LIST,
    fields=(
        Field("ID", lambda token, now_ns: token.id, width=12),
        Field("Role", _role, width=15),
        Field("Pool", lambda token, now_ns: token.node_pool, width=12, rank=1),
        Field("Uses", _uses, width=8, sort_key=lambda token: token.uses),
        Field("Expires", lambda token, now_ns: iso(token.expires_ns), width=25),
        Field("Status", JoinToken.status, width=9),
        Field("Created By", lambda token, now_ns: clean(token.created_by), width=20, rank=2, grows=True),
    ),
    identify=lambda token: {"id": token.id},
)

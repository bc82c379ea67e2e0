"""`encamp cluster token`, `invite` and `ca`: what machines and people need to enter a cluster."""

import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

import click
from msgspec.structs import replace

from daemon.api import acl, https, ingress, joining
from daemon.api.agent import AGENT_HEALTH, AGENT_SELF, STATUS_LEADER, AgentSelfResponse
from daemon.api.namespaces import NAMESPACE_GET, NAMESPACE_LIST
from daemon.api.rights import Rights
from daemon.cli.connection import contexts
from daemon.cli.connection.failover import siblings
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import duration_option
from daemon.cli.framework import command, json_option, option
from daemon.cli.terminal.text import clean, span
from daemon.cli.views.join_tokens import JOIN_TOKENS
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError, InvalidInput, NotFound, PermissionDenied
from daemon.model.networking.addresses import is_loopback, is_public
from daemon.model.networking.route import CLUSTER, Route
from daemon.model.security.acl import MANAGEMENT, Link, ParsedPolicy, Policy, Token
from daemon.model.security.armor import armor, unarmor
from daemon.model.security.join_token import PREFIX, JoinTicket
from daemon.rpc.address import parse_address
lazy from daemon.jobspec.policy_file import read_policy


@command(
    "token",
    example=(
        "encamp cluster token -role server\nencamp cluster token -pool gpu -ttl 24h -uses 10\nencamp cluster "
        "token -list"
    ),
)
@option("-role", type=click.Choice(["node", "server"]), help="Role of the new machine. Default: node.")
@option("-pool", metavar="POOL", help="The only node pool that the machine can join. Default: default.")
@duration_option("-ttl", "How long the token is valid. Default: 1h.")
@option(
    "-uses",
    type=click.IntRange(1, 10**6),
    metavar="N",
    help="How many machines may join. Default: one server, or any number of nodes.",
)
@option(
    "-ingress/-no-ingress",
    default=None,
    help="Machines that join serve routes, and get their private keys. Default: servers do, if any machine does.",
)
@option(
    "-via",
    "entrances",
    multiple=True,
    metavar="HOST[:PORT]",
    help="For a node outside the servers' network: where it reaches a server. Can be repeated.",
)
@option("-list", "lists", is_flag=True, help="List the tokens instead.")
@option("-revoke", metavar="ID|TOKEN", help="Revoke a token instead. Machines that have joined stay.")
@json_option
@with_session
def token(
    session: Session,
    role: str | None,
    pool: str | None,
    ttl_s: float | None,
    uses: int | None,
    ingress: bool | None,
    entrances: tuple[str, ...],
    lists: bool,
    revoke: str | None,
    as_json: bool,
) -> None:
    """Create a join token, and print the command that adds a machine with it.

    Needs a management token, or root on a server. A server's token yields the cluster key, so treat it like that key.
    """
    creates = bool(entrances) or any(value is not None for value in (role, pool, ttl_s, uses, ingress))
    if sum((lists, revoke is not None, creates)) > 1:
        raise InvalidInput(
            "-list and -revoke cannot be combined with each other, or with the options of a new token"
        )
    if lists:
        tokens = session.call(joining.JOIN_TOKEN_LIST).join_tokens
        session.show(tokens, JOIN_TOKENS.report(tokens, time.time_ns()), as_json=as_json)
    elif revoke is not None:
        id_ = unarmor(PREFIX, revoke, JoinTicket, "join token").id if revoke.startswith(PREFIX) else revoke
        session.call(joining.JOIN_TOKEN_REVOKE, id=id_)
        session.show({"ID": id_}, f"Revoked the join token {id_}", as_json=as_json)
    else:
        role = role or "node"
        servers = _entrances(entrances, role)
        if ttl_s is None:
            ttl_s = 3600.0
        made = session.call(
            joining.JOIN_TOKEN_CREATE,
            role=role,
            node_pool=pool or "default",
            ttl_ns=_ns(ttl_s),
            max_uses=uses or 0,
            ingress=ingress,
        )
        ticket = unarmor(PREFIX, made.text, JoinTicket, "token")
        if servers:
            ticket = replace(ticket, servers=servers)
            made = replace(made, text=armor(PREFIX, ticket))
        if all(parse_address(server).is_private for server in ticket.servers):
            session.console.warn(
                "the servers listen only on loopback, so no other machine can use this token"
            )
        if not as_json:
            session.console.note(
                f"Run this as root on the new {role} within {span(ttl_s)} (token {made.join_token.id}):"
            )
        session.show(made, f"encamp cluster join {made.text}", as_json=as_json)


def _entrances(texts: tuple[str, ...], role: str) -> tuple[str, ...]:
    """The addresses of `-via`, with their ports. Raises: InvalidInput."""
    addresses = [parse_address(text) for text in texts]
    if any(address.transport != "tcp" for address in addresses):
        raise InvalidInput("-via takes HOST or HOST:PORT")
    if addresses and role == "server":
        raise InvalidInput(
            "-via is for nodes: servers must reach each other at the addresses that they advertise"
        )
    return tuple(address.target for address in addresses)


def _ns(seconds: float) -> int:
    return round(min(seconds, 1e9) * NS_PER_S)


@command("invite", example="encamp cluster invite alice -policy web\nencamp cluster invite me -management")
@click.argument("name")
@option(
    "-policy", "policies", multiple=True, metavar="NAME", help="An ACL policy of the user. Can be repeated."
)
@option("-role", "roles", multiple=True, metavar="NAME", help="An ACL role of the user. Can be repeated.")
@option("-login", is_flag=True, help="Create no token: the user gets one with `encamp login -save`.")
@option("-link", is_flag=True, help="Print a link that signs in to the web UI once, within ten minutes.")
@option("-management", is_flag=True, help="Give the user all rights.")
@duration_option("-ttl", "Lifetime of the user's token. Default: unlimited.")
@option(
    "-url",
    "urls",
    multiple=True,
    metavar="URL",
    help="Where the user reaches a server, if not at its own address: a proxy, or `ingress ui`. Can be repeated.",
)
@json_option
@with_session
def invite(
    session: Session,
    name: str,
    policies: tuple[str, ...],
    roles: tuple[str, ...],
    login: bool,
    link: bool,
    management: bool,
    ttl_s: float | None,
    urls: tuple[str, ...],
    as_json: bool,
) -> None:
    """Create an ACL token for a user, and print the command that gives them a context with it.

    The context has the addresses of all servers, the CA that verifies them, and the -namespace of this command.
    Without one, it has the token's namespace, if the token has rights in only one.
    """
    has_one_source_of_rights = sum((login, management, bool(policies or roles))) == 1
    if not has_one_source_of_rights or (login and ttl_s is not None):
        raise InvalidInput(
            "say what the user may do: give -policy or -role; or -management; or -login, which takes no -ttl"
        )
    if link and login:
        raise InvalidInput("-link needs a token: give -policy, -role or -management in place of -login")
    granted = [session.call(acl.POLICY_GET, name=policy).policy for policy in policies]
    if session.namespace:
        session.call(NAMESPACE_GET, name=session.namespace)
    namespace = session.namespace or _only_namespace(session, [*granted, *_policies_of(session, roles)])
    agent = session.call(AGENT_SELF)
    has_own_urls = not urls
    if has_own_urls:
        urls = _server_urls(session, agent)
    contexts.check_urls(urls)
    route = None if has_own_urls else _route_at(session, urls, agent.config["ports"]["http"])
    ca, server_name = _route_trust(session, route) if route else _tls_trust(session, agent)
    wanted = Token(
        name=name,
        type=MANAGEMENT if management else "client",
        policies=policies,
        roles=tuple(Link(name=each) for each in roles),
    )
    if login:
        made = Token()  # the invitation carries no secret
    else:
        ttl_ns = 0 if ttl_s is None else max(1, _ns(ttl_s))  # 0 means unlimited
        made = session.call(acl.TOKEN_PUT, acl_token=wanted, expiration_ttl_ns=ttl_ns).token
    text = armor(
        contexts.INVITATION,
        contexts.Invitation(urls, made.secret_id, ca, server_name, namespace, made.expiration_time_ns),
    )
    if not (as_json or login):
        what = "link" if link else "line"
        terms = " It works once, within ten minutes." if link else ""
        session.console.note(
            f"Send this {what} to {clean(name)} as you would a password.{terms} `encamp acl token delete "
            f"{made.accessor_id}` revokes it."
        )
    if has_own_urls and not as_json and not any(map(is_public, _hosts(urls))):
        session.console.note(
            f"It works only where {', '.join(_hosts(urls))} can be reached. For a user outside that network, run "
            "`encamp ingress ui HOST`, and invite with `-url https://HOST`."
        )
    if link:
        url = _sign_in_link(session, made, urls[0])
        session.show({"AccessorID": made.accessor_id, "Link": url}, url, as_json=as_json)
    else:
        line = f"encamp context import {text}"
        session.show({"AccessorID": made.accessor_id, "Text": text}, line, as_json=as_json)


def _sign_in_link(session: Session, invited: Token, base_url: str) -> str:
    """A token for which there is no link is deleted, because nobody would know its secret."""
    try:
        secret = session.call(acl.ONE_TIME_CREATE, token=invited.secret_id).one_time_secret_id
    except EncampError:
        session.call(acl.TOKEN_DELETE, id=invited.accessor_id)
        raise
    return f"{base_url.rstrip('/')}/ui/#ott={secret}"


def _policies_of(session: Session, roles: tuple[str, ...]) -> Iterator[Policy]:
    for name in roles:
        for link in session.call(acl.ROLE_GET_BY_NAME, name=name).role.policies:
            # a role may name a policy that was deleted
            with suppress(NotFound):
                yield session.call(acl.POLICY_GET, name=link.name).policy


def _only_namespace(session: Session, policies: list[Policy]) -> str:
    """The one namespace in which these policies grant anything; "" for several, for none, and for the default one."""
    if not policies:
        return ""
    try:
        parsed = [
            ParsedPolicy(name=policy.name, parsed=read_policy(policy.rules, policy.name))
            for policy in policies
        ]
    except InvalidInput:
        return ""  # newer servers know more words
    rights = Rights(policies=parsed)
    names = [row.name for page in session.pages(NAMESPACE_LIST) for row in page.namespaces]
    usable = [name for name in names if rights.has_any(name) or rights.lists_variables_in(name)]
    return usable[0] if len(usable) == 1 and usable != ["default"] else ""


def _hosts(urls: tuple[str, ...]) -> list[str]:
    return [urlsplit(url).hostname or "" for url in urls]


def _route_at(session: Session, urls: tuple[str, ...], http_port: int) -> Route | None:
    """The web UI's route, if the URLs lead to it. Raises: InvalidInput."""
    try:
        route = session.call(ingress.INGRESS_STATUS).ui
    except PermissionDenied:  # an invitation with -login needs no management token
        return None
    # NAT may lead from the same host name to the servers' own port
    is_routed = [
        route is not None and urlsplit(url).hostname == route.host and urlsplit(url).port != http_port
        for url in urls
    ]
    if any(is_routed) and not all(is_routed):
        raise InvalidInput(
            "the web UI's route has another certificate than the servers: name either the route or servers with -url"
        )
    return route if any(is_routed) else None


def _route_trust(session: Session, route: Route) -> tuple[str, str]:
    """As `_tls_trust`, for a route. Unless the cluster issues its certificate, the user's machine knows the CA."""
    return session.call(ingress.INGRESS_ROOT).root if route.tls == CLUSTER else "", ""


def _tls_trust(session: Session, agent: AgentSelfResponse) -> tuple[str, str]:
    """The CA certificate and the server name with which the invited user verifies the servers."""
    tls = session.settings.tls
    if agent.config["tls"].get("auto"):
        ca = _root(session)
        server_name = https.SERVER_NAME
    else:
        ca = Path(tls["ca-cert"]).read_text() if "ca-cert" in tls else ""
        server_name = tls.get("tls-server-name", "")
    return ca, server_name


def _server_urls(session: Session, agent: AgentSelfResponse) -> tuple[str, ...]:
    """The HTTPS URLs of all servers, derived from this agent's own. Raises: InvalidInput."""
    own = next(iter(session.call(AGENT_HEALTH).api_urls), "")
    is_http_only_local = is_loopback(urlsplit(own).hostname or "") and not is_loopback(
        agent.config["bind_addr"]
    )
    if not (agent.server and own.startswith("https://")) or is_http_only_local:
        raise InvalidInput(
            "this agent is not a server with HTTPS for other machines: give the servers `tls { auto = true }`, "
            "http.address and http.networks, or name a proxy with -url"
        )
    return siblings(own, session.call(STATUS_LEADER).peers)


@command("ca", example="encamp cluster ca > encamp-ca.pem")
@option(
    "-rotate", is_flag=True, help="Replace the CA first. Every context and browser then needs the new one."
)
@with_session
def ca(session: Session, rotate: bool) -> None:
    """Print the CA certificate with which browsers and other programs verify the agents' HTTPS."""
    root = session.call(https.HTTPS_ROTATE).root if rotate else _root(session)
    session.console.lines(root.splitlines())
    if rotate:
        session.console.warn(
            "all contexts, including admin, now need this certificate: `encamp context set NAME -ca-cert FILE`"
        )


def _root(session: Session) -> str:
    if root := session.call(https.HTTPS_ROOT).root:
        return root
    raise NotFound(
        "the cluster has no CA for HTTPS; it creates one for the first agent with `tls { auto = true }`"
    )

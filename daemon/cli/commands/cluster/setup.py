"""`encamp cluster init` and `join`: one command turns a machine into a member of a secure cluster."""

import os
import socket
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

import click

from daemon.agent.advertise import advertised
from daemon.agent.keys import OWN_KEY
from daemon.agent.roles import node_config
from daemon.api import catalog as api
from daemon.api.diagnosis import HostNote
from daemon.cli.cluster import configure, private_network
from daemon.cli.cluster.configure import Choices
from daemon.cli.cluster.joiner import Joiner, address_warning, read_ticket
from daemon.cli.cluster.machine import Machine, StartFailed, has_files, replace_config_file, wait_until
from daemon.cli.connection import contexts
from daemon.cli.connection.session import Session
from daemon.cli.connection.settings import contexts_path
from daemon.cli.framework import command, current_console, option, option_group, settings_of
from daemon.cli.terminal.console import Console
from daemon.config.generated import MARK, SECURE, WILDCARD
from daemon.config.interfaces import machine_interfaces
from daemon.config.settings import AgentConfig, Ports
from daemon.model.errors import Conflict, InvalidInput, PermissionDenied, Unavailable
from daemon.model.networking.addresses import is_loopback
from daemon.model.security.acl import MANAGEMENT, Token
from daemon.model.security.armor import CHARS_MAX
from daemon.node.host.examine import examine
from daemon.node.identity import load_identity
from daemon.rpc.cluster_key import derive, new_cluster_key
from daemon.rpc.keys import Kind, key_text, read_keys
from plugins.private import private_directory, replace_private_file
from plugins.python_command import find_program

#: from the start of the agent until the cluster knows it.
_READY_S = 120.0


_machine_options = option_group(
    option("-advertise", default="", metavar="IP",
           help="The address or interface for other machines. With `init`, mapped ports respond only there."),
    option("-name", default="", metavar="NAME", help="The name of this machine. Default: its host name."),
    option("-dc", "datacenter", default="", metavar="NAME", help="The datacenter. Default: the leader's, or dc1."),
    option("-server-only", is_flag=True, help="Run no tasks on this server, which then needs no privileges."),
    option("-raw-exec", is_flag=True, help="Enable the driver raw_exec, which runs programs without isolation."),
    option("-dir", "folder", type=click.Path(path_type=Path), metavar="DIR",
           help="Write everything below DIR, and start the agent in the background instead of as a service."),
)  # fmt: skip


first_server_options = option_group(
    _machine_options,
    option("-no-ingress", is_flag=True, help="Leave the ports 80 and 443 to a proxy of your own."),
)


@command("init", example="sudo encamp cluster init\nencamp cluster init -dir ~/cluster -advertise 10.0.0.1")
@first_server_options
@click.pass_context
def init(ctx: click.Context, /, folder: Path | None, **options: Any) -> None:
    """Make this machine the first server of a new cluster, with ACLs, HTTPS, an audit log and hourly snapshots.

    Writes the cluster key, the configuration and the systemd units, starts the agent, and saves a context with a
    management token. An existing cluster.key in the configuration's folder is used. Running it again changes nothing.
    """
    found_cluster(Machine(folder), settings_of(ctx).region, options)


class Recovery(NamedTuple):
    """What a first server takes over from a lost cluster."""

    key_text: str
    #: replaces the new cluster's state.
    restore: Callable[[Session], None]


def found_cluster(
    machine: Machine, region: str, options: dict[str, Any], recovery: Recovery | None = None
) -> None:
    """Set up the first server, or resume that. `options`: those of `first_server_options`. Raises: EncampError."""
    console = current_console()
    no_ingress = options.pop("no_ingress")
    choices = _choices(options)
    with machine.locked():
        config = configure.existing(machine)
        if config is None:
            config = _prepare_first_server(console, machine, choices, region=region, no_ingress=no_ingress)
            if not Path(config.key_file).exists():
                text = recovery.key_text if recovery else key_text(Kind.CLUSTER, new_cluster_key()) + "\n"
                machine.create(Path(config.key_file), text)
            _first_start(machine, config)
        elif machine.was_removed:
            raise Conflict(f"this server was removed from its cluster; {_reset_advice(machine, config)}")
        elif not _was_configured_by_init(machine):
            raise Conflict(
                f"this machine already has an agent, configured in {machine.config_dir}; nothing was changed. "
                "`encamp cluster token` on a server adds machines to its cluster"
            )
        elif machine.is_unfinished:
            machine.start(config)
        elif not has_files(Path(config.data_dir, "server")):
            raise Conflict(
                f"the data of this server is missing from {config.data_dir}; {_reset_advice(machine, config)}"
            )
        else:
            _report_existing_setup(
                console, machine, config, choices, "This machine has created its cluster already"
            )
            return
        if recovery is not None:
            with _ready(console, machine, config) as session:
                recovery.restore(session)
        with _ready(console, machine, config) as session:
            report = _open_cluster(session, machine, config)
        _disable_bootstrap(machine)
        machine.finish()
    console.lines(report)
    _advise(console, examine(config, config.bind_addr))
    if is_loopback(config.bind_addr):
        console.warn(f"no other machine can reach {config.bind_addr}")


def _prepare_first_server(
    console: Console, machine: Machine, choices: Choices, *, region: str, no_ingress: bool
) -> AgentConfig:
    """Configure and install the first server, without starting the agent."""
    given = {"region": region, "server.bootstrap_expect": 1, **SECURE}
    if not no_ingress and not choices.server_only:
        given |= _ingress_settings(console)
    if choices.advertise:
        given[WILDCARD] = False
    interface = configure.own_interface(choices.advertise)
    config = configure.configure(
        machine, "init", configure.settings_of(machine, choices, interface, given, is_server=True)
    )
    with configure.listening(config):
        machine.install(config)
    return config


def _disable_bootstrap(machine: Machine) -> None:
    """Keep the server from founding a second cluster if it ever starts without its data."""
    text = machine.config_file.read_text().replace("bootstrap_expect = 1", "bootstrap_expect = 0")
    replace_config_file(machine.config_file, text.encode())


def _was_configured_by_init(machine: Machine) -> bool:
    return machine.config_file.exists() and machine.config_file.read_text().startswith(f"{MARK} init")


def _node_state_path(config: AgentConfig) -> Path:
    return node_config(config, Path(config.data_dir)).state_path


def _advise(console: Console, notes: Iterable[HostNote]) -> None:
    for note in notes:
        console.note(f"Note: {note.text}. {note.remedy}")


def _open_cluster(session: Session, machine: Machine, config: AgentConfig) -> list[str]:
    """Create the first tokens and the context. Returns what the user must know."""
    root = wait_until(lambda: session.call(api.HTTPS_ROOT).root, _READY_S) if config.tls.auto else ""
    try:
        secret = session.call(api.ACL_BOOTSTRAP).token.secret_id
    except InvalidInput:
        # an interrupted run has bootstrapped the ACLs already
        token = Token(name="cluster init", type=MANAGEMENT, global_=True)
        secret = session.call(api.TOKEN_PUT, acl_token=token).token.secret_id
    url = session.call(api.AGENT_HEALTH).api_urls[0]
    invitation = contexts.Invitation(
        (url,), secret, ca=root or "", server_name=api.SERVER_NAME if root else ""
    )
    # the new context is not selected, because the local socket also works without a quorum, and after
    # a restore has replaced the token
    name = contexts.add(contexts_path(os.environ), "admin", invitation)
    if current := contexts.read(contexts_path(os.environ)).current:
        session.console.warn(
            f'your commands still go to the context "{current}"; `encamp context use none` selects this cluster'
        )
    return [
        f"The cluster is running, with {config.name} as its first server. Configuration: {machine.config_file}",
        *machine.agent_hint(config),
        *_approve_ingress(session, config),
        "",
        f"Keep a copy of the cluster key, {config.key_file}, on another machine: backups are useless without it.",
        "",
        "To add a node, run this on it within an hour:",
        f"    encamp cluster join {session.call(api.JOIN_TOKEN_CREATE).text}",
        "To add a server, run `encamp cluster token -role server` here; to add a user, `encamp cluster invite`.",
        "",
        f"Sign in to the web UI within ten minutes (`encamp ui -context {name}` makes another link):",
        f"    {url}/ui/?ott={session.call(api.ONE_TIME_CREATE, token=secret).one_time_secret_id}",
        "Your browser warns until it trusts the certificate that `encamp cluster ca` prints.",
    ]


@command("join", example="sudo encamp cluster join encamp-token-...\nsudo encamp cluster join - < token.txt")
@click.argument("text", metavar="TOKEN")
@_machine_options
def join(text: str, folder: Path | None, **options: Any) -> None:
    """Add this machine to a cluster, as the node or server that TOKEN is for. `-` reads the token from stdin.

    First checks the cluster's identity, the version, the clock and the ports. A join that fails leaves the machine as
    it was. Running it again changes nothing, unless the cluster no longer accepts the key of this node, or has
    replaced all servers that the node was configured with.
    """
    joiner = Joiner(read_ticket(sys.stdin.read(CHARS_MAX) if text == "-" else text))
    console = current_console()
    machine = Machine(folder)
    choices = _choices(options)
    network = None
    with machine.locked():
        config = configure.existing(machine)
        if config is None:
            offer = joiner.offer()
            config = _prepare(console, machine, choices, joiner, offer)
            network = offer.private_network if config.client.enabled else None
            _first_start(machine, config, joiner)
        elif (refusal := _node_state_path(config) / "refused").exists():
            raise Conflict(refusal.read_text())
        elif _must_enrol_again(machine, config, joiner):
            _enrol_again(machine, config, joiner)
        elif configure.add_servers(machine, config, joiner.ticket.servers):
            machine.reinstall(config)
            machine.restart(config)
        elif machine.is_unfinished:
            machine.start(config)
        else:
            where = f", and stays in the pool {config.client.node_pool}" if config.client.enabled else ""
            _report_existing_setup(
                console, machine, config, choices, f"This machine has joined the cluster already{where}"
            )
            return
        with _ready(console, machine, config) as session:
            server_count = len(session.call(api.SERVER_MEMBERS).servers) if config.server.enabled else 0
            ingress = _approve_ingress(session, config)
            machine.finish()
            _report_joined(console, machine, config, server_count, ingress)
            if network is not None:
                private_network.report(session, network)


def _report_joined(
    console: Console, machine: Machine, config: AgentConfig, server_count: int, ingress: list[str]
) -> None:
    role = "a server" if server_count else f"a node in the pool {config.client.node_pool}"
    console.line(f"{config.name} has joined the cluster as {role}. Configuration: {machine.config_file}")
    console.lines([*machine.agent_hint(config), *ingress])
    if server_count:
        console.line("It becomes a voter after ten healthy seconds; `encamp cluster status` shows that.")
    if server_count == 2:
        console.warn("add a third server soon: with two, the failure of either stops all changes")


def _enrol_again(machine: Machine, config: AgentConfig, joiner: Joiner) -> None:
    """Give an existing node a new key with the token, and restart its agent. Raises: Conflict."""
    pool = joiner.offer().node_pool
    if pool != config.client.node_pool:
        raise Conflict(
            f"the token is for the pool {pool}, and this node has node_pool = {config.client.node_pool}"
        )
    _redeem(joiner, config)
    configure.add_servers(machine, config, joiner.ticket.servers)
    machine.reinstall(config)
    machine.stop(config)
    machine.start(config)


def _ingress_settings(console: Console) -> dict[str, Any]:
    """The setting that enables the ingress; none, with a warning, if its ports cannot be used."""
    for port in (80, 443):
        try:
            socket.create_server(("", port)).close()
        except OSError as error:
            why = os.strerror(error.errno or 0)
            console.warn(
                f"this machine will not serve routes, as it cannot listen on port {port}: {why}. Point no "
                "route's name at it; `encamp help https` shows how to make it an ingress node later"
            )
            return {}
    return {"client.ingress.enabled": True}


def _approve_ingress(session: Session, config: AgentConfig) -> list[str]:
    """Approve a server as an ingress node, if it is configured as one. Returns lines for the user.

    A server has all keys anyway. A node was approved when it redeemed its token.
    """
    ingress = config.client.ingress
    if not (config.client.enabled and ingress.enabled):
        return []
    if config.server.enabled:
        session.call(api.INGRESS_APPROVE, id=session.call(api.AGENT_HEALTH).node_id)
    once = "" if find_program(ingress.caddy) else ", once Caddy is installed"
    return [
        f"It is an ingress node: it serves routes on the ports {ingress.http_port} and {ingress.https_port}{once}."
    ]


def _choices(options: dict[str, Any]) -> Choices:
    if options["server_only"] and options["raw_exec"]:
        raise InvalidInput("-raw-exec has no effect with -server-only; leave one of them out")
    return Choices(**options)


def _prepare(
    console: Console, machine: Machine, choices: Choices, joiner: Joiner, offer: api.JoinOffer
) -> AgentConfig:
    """Check, configure and install a joining machine, without starting its agent.

    The token is used last, so that it stays valid if anything else fails.
    """
    is_server = offer.role == "server"
    name = choices.name or socket.gethostname()
    if choices.server_only and not is_server:
        raise InvalidInput(
            "-server-only needs a token of `encamp cluster token -role server`; this one is for nodes"
        )
    if is_server and any(each.listeners and each.server.name == name for each in offer.servers):
        console.warn(f'another server is also named {name}; add `name = "OTHER"` to {machine.config_file}')
    servers_key = "server.retry_join" if is_server else "client.servers"
    given = {
        "region": offer.region,
        "datacenter": offer.datacenter,
        "client.node_pool": offer.node_pool,
        servers_key: joiner.servers_to_use(offer),
        **offer.settings,
    }
    if offer.ingress and not choices.server_only:
        given |= _ingress_settings(console)
    interface = configure.own_interface(choices.advertise, joiner.addresses[0].host)
    config = configure.configure(
        machine, "join", configure.settings_of(machine, choices, interface, given, is_server=is_server)
    )
    if Path(config.key_file).exists() and not _is_same_cluster(config, joiner):
        raise Conflict(
            f"{config.key_file} belongs to another cluster, and keys are never overwritten; move it away"
        )
    own_addresses = [own.address for own in machine_interfaces()]
    warning = address_warning(interface.address, offer.source_address, own_addresses)
    # the advice comes first, because it may name the firewall that makes the port check fail
    _advise(console, examine(config, interface.address, offer.private_network, is_behind_nat=bool(warning)))
    if warning and offer.private_network is None:
        console.warn(warning)
    if is_server:
        joiner.check_ports(config)
    machine.install(config)
    keys = _redeem(joiner, config)
    if not Path(config.key_file).exists():
        machine.create(Path(config.key_file), keys.key_file)
    for file, content in keys.keyrings.items():
        machine.create(Path(config.data_dir, Path(file).name), content)
    leader_http_port = offer.settings.get("ports.http", Ports().http)
    if is_server and config.tls.auto and config.ports.http != leader_http_port:
        console.warn(
            "contexts will not fail over to this server, because its ports.http differs from the leader's"
        )
    for block in offer.not_copied:
        console.warn(
            f"the leader's `{block}` block was not copied; add one for this machine to {machine.config_file}"
        )
    return config


def _redeem(joiner: Joiner, config: AgentConfig) -> api.JoinRedeemResponse:
    """Exchange the token for keys. A node first stores the identity and key with which it enrols."""
    if config.server.enabled:
        return joiner.present(api.JOIN_REDEEM, name=config.name)
    state = _node_state_path(config)
    private_directory(state)
    node = load_identity(state)
    replace_private_file(
        Path(config.data_dir, OWN_KEY), f"{key_text(Kind.AGENT, joiner.key)}\n".encode(), sync=True
    )
    return joiner.present(api.JOIN_REDEEM, name=config.name, node_id=node.node_id, node_secret=node.secret_id)


def _is_same_cluster(config: AgentConfig, joiner: Joiner) -> bool:
    if not config.key_file:
        return False
    keys = read_keys(Path(config.key_file))
    ours = map(bytes.fromhex, derive(keys.cluster).credentials.servers) if keys.cluster else keys.server
    return not set(ours).isdisjoint(joiner.ticket.server_keys)


def _must_enrol_again(machine: Machine, config: AgentConfig, joiner: Joiner) -> bool:
    """Whether this is a node of the token's cluster whose key was revoked or lost. Raises: Conflict."""
    _require_matching_token(machine, config, joiner)
    if config.server.enabled:
        if machine.is_unfinished:
            return False
        if not has_files(Path(config.data_dir, "server")) or not _member_ids(config, joiner):
            raise Conflict(
                f"this server was removed from the cluster, or has lost its data; {_reset_advice(machine, config)}"
            )
        return False
    return not _is_node_key_accepted(config, joiner)


def _require_matching_token(machine: Machine, config: AgentConfig, joiner: Joiner) -> None:
    """Raise Conflict unless the token is for the cluster and the role that this machine already has."""
    role = "server" if config.server.enabled else "node"
    if not _is_same_cluster(config, joiner):
        lines = [
            f"the keys of this {role} are outdated, or those of another cluster; {_reset_advice(machine, config)}"
        ]
        if role == "node" and config.key_file:
            lines += [
                f"If it has only missed a key rotation, add this line to {config.key_file}, and reload the agent:",
                key_text(Kind.SERVER, joiner.ticket.server_keys[0]),
            ]
        raise Conflict("\n".join(lines))
    if role != joiner.ticket.role:
        raise Conflict(
            f"this machine is a {role}, and the token is for a {joiner.ticket.role}; {_reset_advice(machine, config)}"
        )


def _is_node_key_accepted(config: AgentConfig, joiner: Joiner) -> bool:
    """Whether this node still has its key, and the servers accept a call with it."""
    with suppress(PermissionDenied, FileNotFoundError):
        keys = read_keys(Path(config.data_dir, OWN_KEY)).agent
        as_node = Joiner(joiner.ticket, keys[0] if keys else b"")
        node = load_identity(_node_state_path(config))
        as_node.call(api.KEY_ENROL, key=as_node.public, node_id=node.node_id)
        return True
    return False


def _reset_advice(machine: Machine, config: AgentConfig) -> str:
    return (
        f"nothing was changed. To start anew, drain and stop the agent, and move {machine.config_dir} and "
        f"{config.data_dir}, which holds its volumes, away; or delete both with `encamp uninstall -purge "
        "-keep-program`"
    )


def _as_server(config: AgentConfig, joiner: Joiner) -> Joiner:
    """A joiner that calls with the operator's key, which follows from the cluster key."""
    cluster_keys = read_keys(Path(config.key_file)).cluster
    operator_key = next(iter(derive(cluster_keys).operators.values()))
    return Joiner(joiner.ticket, operator_key)


def _member_ids(config: AgentConfig, joiner: Joiner) -> list[str]:
    """The members of the cluster that have this server's address."""
    members = _as_server(config, joiner).call(api.SERVER_MEMBERS).servers
    return [each.id for each in members if each.address == advertised(config, "rpc", config.ports.rpc)]


def _first_start(machine: Machine, config: AgentConfig, joiner: Joiner | None = None) -> None:
    """Start the agent for the first time, and undo the setup if it exits. Raises: StartFailed.

    The setup stays if the node already has allocations, or if removing a joining server from Raft fails.
    """
    try:
        machine.start(config)
    except StartFailed:
        if has_files(node_config(config, Path(config.data_dir)).alloc_path):
            raise
        if joiner is not None and config.server.enabled:
            for server_id in _member_ids(config, joiner):
                _as_server(config, joiner).call(api.RAFT_REMOVE_PEER, id=server_id)
        machine.undo()
        raise


@contextmanager
def _ready(console: Console, machine: Machine, config: AgentConfig) -> Iterator[Session]:
    """A session on the agent's socket, once the cluster knows all its roles. Raises: Unavailable."""

    def is_ready() -> bool:
        agent = session.call(api.AGENT_HEALTH)
        if not agent.client:
            return agent.has_leader
        if agent.server and not agent.has_leader:
            return False
        node = session.call(api.NODE_GET, id=agent.node_id).node
        if node.status == "ready" and not any(each.healthy for each in node.drivers.values()):
            console.warn(
                f"no driver can run tasks here: install Docker or runc, or enable raw_exec in {machine.config_file}"
            )
        return node.status == "ready"

    with machine.session(config, console) as session:
        if not wait_until(is_ready, _READY_S):
            raise Unavailable(
                f"the agent runs, but is not ready yet; see {machine.log_hint}, and run this command again to resume"
            )
        yield session


def _report_existing_setup(
    console: Console, machine: Machine, config: AgentConfig, choices: Choices, what: str
) -> None:
    """Report that the machine is set up already. After an uninstallation that kept the data, start it again."""
    hint = ""
    if any(vars(choices).values()):
        hint = f" Options apply only to the first run; edit {machine.config_file}."
    if choices.advertise and config.server.enabled:
        hint += " `encamp cluster set-address` changes the address."
    was_reinstalled = machine.reinstall(config)
    done = (
        "its agent was started with the data that it had kept" if was_reinstalled else "nothing was changed"
    )
    console.lines([f"{what}; {done}.{hint}", *machine.agent_hint(config)])

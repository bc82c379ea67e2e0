"""`encamp agent`: builds a configuration from flags and files, then runs the agent.

This is the only command that does not ask a running agent: it calls `daemon.agent` in its own process.
"""

import os
import signal
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import click

from daemon.cli.framework import command, meta_of, option, settings_of
from daemon.cli.terminal.console import Console
from daemon.cli.terminal.text import Cell, Report, pairs
lazy from daemon.agent.run import run_agent
lazy from daemon.config.load import load_config
lazy from daemon.config.settings import AgentConfig
lazy from daemon.model.networking.addresses import host_port
lazy from encamp import __version__

#: flag -> key in the configuration, for values that are copied unchanged.
KEYS = {
    "bind": "bind_addr",
    "data_dir": "data_dir",
    "name": "name",
    "datacenter": "datacenter",
    "log_level": "log_level",
    "log_json": "log_json",
    "log_file": "log_file",
    "rpc_port": "ports.rpc",
    "server": "server.enabled",
    "bootstrap_expect": "server.bootstrap_expect",
    "retry_join": "server.retry_join",
    "acl_enabled": "acl.enabled",
    "authoritative_region": "server.authoritative_region",
    "client": "client.enabled",
    "node_class": "client.node_class",
    "node_pool": "client.node_pool",
    "network_interface": "client.network_interface",
    "alloc_dir": "client.alloc_dir",
    "state_dir": "client.state_dir",
}


def overrides(region: str, meta: Sequence[str], servers: Sequence[str], **flags: Any) -> dict[str, Any]:
    """The settings from the flags, by configuration key. Pure.

    Raises: InvalidInput.
    """
    said: dict[str, Any] = {
        KEYS[name]: value for name, value in flags.items() if value not in (None, ()) and value is not False
    }
    if region:
        said["region"] = region
    if servers:
        said["client.servers"] = [
            each.strip() for text in servers for each in text.split(",") if each.strip()
        ]
    return said | {f"client.meta.{key}": value for key, value in meta_of(meta).items()}


@command(
    "agent",
    example="encamp agent -dev\nencamp agent -config /etc/encamp.d\n"
    "encamp agent -client -data-dir /var/lib/encamp -servers 127.0.0.1:4647",
)
@option("-dev", is_flag=True, help="Run a server and a node for development. No data is kept.")
@option(
    "-config",
    multiple=True,
    metavar="FILE|DIR",
    help="Configuration file or directory, HCL or JSON. Can be repeated.",
)
@option("-bind", metavar="ADDR", help="Address to listen on. Default: 127.0.0.1.")
@option(
    "-rpc-port",
    type=click.IntRange(0, 65535),
    metavar="PORT",
    help="Port for RPC. Default: 4647.",
)
@option("-data-dir", metavar="DIR", help="Absolute path of the directory for all persistent data.")
@option("-node", "name", metavar="NAME", help="Name of this agent. Default: the host name.")
@option("-dc", "datacenter", metavar="NAME", help="Datacenter of this node. Default: dc1.")
@option(
    "-log-level",
    metavar="LEVEL",
    help="TRACE, DEBUG, INFO, WARN, ERROR or OFF. Default: INFO, with -dev DEBUG.",
)
@option("-log-json", is_flag=True, help="Write the log as JSON.")
@option("-log-file", metavar="FILE", help="Also write the log to this file.")
@option("-server", is_flag=True, help="Run a server.")
@option(
    "-bootstrap-expect",
    type=int,
    metavar="N",
    help="Number of servers that must be present to form the cluster. Default: 1.",
)
@option(
    "-retry-join",
    multiple=True,
    metavar="HOST:PORT",
    help="RPC address of another server to join. Can be repeated.",
)
@option("-acl-enabled", is_flag=True, help="Enable access control with tokens.")
@option(
    "-authoritative-region",
    metavar="NAME",
    help="Region whose namespaces and ACL objects all other regions replicate.",
)
@option("-client", is_flag=True, help="Run a node.")
@option(
    "-servers",
    multiple=True,
    metavar="HOST:PORT,...",
    help="Servers that this node connects to. Can be repeated.",
)
@option("-node-class", metavar="CLASS", help="Class of this node.")
@option("-node-pool", metavar="POOL", help="Pool of this node.")
@option("-meta", multiple=True, metavar="KEY=VALUE", help="Metadata of this node. Can be repeated.")
@option(
    "-network-interface",
    metavar="NAME",
    help="Network interface whose address tasks use.",
)
@option("-alloc-dir", metavar="DIR", help="Directory for the data of allocations.")
@option("-state-dir", metavar="DIR", help="Directory for the node's local state.")
@click.pass_context
def agent(ctx: click.Context, /, dev: bool, config: tuple[str, ...], **flags: Any) -> int:
    """Run an agent until SIGINT or SIGTERM; it then exits with 0.

    With -dev, the agent stops its tasks on exit. Otherwise they continue to run, and the next agent takes them over.
    Flags override files, and later files override earlier ones.
    """
    for number in (signal.SIGTERM, signal.SIGINT):
        # Until the agent installs its own handlers, nothing has been started that must be stopped.
        signal.signal(number, _leave)
    # a reload during the start must not end the agent; it is no SIG_IGN, because tasks would inherit that
    signal.signal(signal.SIGHUP, lambda number, frame: None)
    settings = settings_of(ctx)
    console = Console(settings.color)
    said = overrides(settings.region, flags.pop("meta"), flags.pop("servers"), **flags)
    if settings.key_file:
        said["key_file"] = str(Path(settings.key_file).absolute())

    def read() -> AgentConfig:
        return load_config([Path(each) for each in config], dev=dev, overrides=said)

    loaded = read()
    for warning in loaded.warnings:
        console.warn(warning)
    console.progress(banner(loaded, config))
    return start(loaded, read)


def _leave(number: int, frame: object) -> None:
    # an exception would arrive at any place, also in a finalizer, which prints it and goes on
    os._exit(0)


def start(config: AgentConfig, read_again: Callable[[], AgentConfig]) -> int:
    """Run the agent. Returns its exit code."""
    return run_agent(config, read_again)


def _web_ui(config: AgentConfig) -> str:
    if not (config.http.enabled and config.http.serves_ui):
        return "off"
    url = f"{'https' if config.tls.http else 'http'}://{host_port(config.http_address, config.ports.http)}/ui"
    return url if config.ports.http else "on a dynamic port; run `encamp ui` to open it"


def banner(config: AgentConfig, files: Sequence[str]) -> Report:
    """A summary of the configuration, printed before the start."""
    items: list[tuple[str, Cell]] = [
        ("Version", __version__),
        ("Name", config.name),
        ("Region", f"{config.region} (DC: {config.datacenter})"),
        ("Server", str(config.server.enabled).lower()),
        ("Node", str(config.client.enabled).lower()),
        ("RPC", f"{config.listens_on('rpc')}:{config.ports.rpc}" if config.serves_tcp else "IPC socket only"),
        ("Web UI", _web_ui(config)),
        ("Data", config.data_dir or "temporary"),
        ("Log Level", config.log.level),
        ("Files", ", ".join(files)),
    ]
    return ["==> encamp agent configuration:", "", *pairs(items), "", "==> Log output:", ""]

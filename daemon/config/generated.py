"""The configuration that `encamp cluster init` and `join` write, as settings by their dotted keys. Pure."""

from collections.abc import Iterator, Mapping
from typing import Any

from daemon.config.settings import AgentConfig
from daemon.jobspec.writer import literal

#: the beginning of the file.
MARK = "# Written by `encamp cluster"
_HEAD = """ {command}`. After a change, restart the agent; its tasks keep running.
# The agent also reads the other *.hcl files in this folder. All settings: `encamp help agent-configuration`.
"""
#: what the first server has, and the others inherit.
SECURE: dict[str, Any] = {
    "acl.enabled": True,
    "acl.require_token": True,
    "audit.enabled": True,
    "tls.auto": True,
    "http.networks": ["0.0.0.0/0", "::/0"],
}
#: False in a cluster that was founded with `-advertise`. Every machine that joins inherits it.
WILDCARD = "client.bind_wildcard_default_host_network"
#: the settings of the `server` block that belong to one machine.
_OWN = ("enabled", "bootstrap_expect", "retry_join", "snapshot", "num_schedulers", "discard_entry")
_COMMENTS = {
    "bind_addr": "Other machines connect to this address.",
    "server.bootstrap_expect": "0 once the cluster exists: after losing its disk, this server must not found another.",
    "server.snapshot": "An hourly backup of the state. `encamp help backups` shows how to keep one elsewhere.",
    "client.enabled": "This machine runs tasks.",
    WILDCARD: "Mapped ports respond only at the advertised address; see `encamp help hosts`.",
    "acl.require_token": "Without a token, a caller can only sign in.",
    "tls.auto": "The cluster's own CA issues and renews the certificate.",
    "http.networks": "The clients that may connect.",
    "http.loopback": "Also serve plain HTTP at 127.0.0.1, for local proxies and SSH tunnels.",
    'plugin "raw_exec"': "raw_exec runs programs as root, without isolation.",
}


def inherited(config: AgentConfig) -> dict[str, Any]:
    """The settings of a server that one which joins it must have too, unless they are the defaults."""
    fields = {
        "server": [each for each in config.server.__struct_fields__ if each not in _OWN],
        "acl": config.acl.__struct_fields__,
        "audit": ["enabled"],
        "client": [WILDCARD.removeprefix("client.")],
        "tls": ["auto", "auto_ttl_s"],
        "http": ["access", *(("networks", "hosts", "origins") if config.tls.auto else ())],
        "ports": ["http"] if config.tls.auto else [],
        "consul": ["public_kv_prefixes"],
    }
    found, defaults = {}, AgentConfig()
    for block, names in fields.items():
        for name in names:
            if (value := getattr(getattr(config, block), name)) != getattr(getattr(defaults, block), name):
                found[f"{block}.{name.removesuffix('_s')}"] = (
                    f"{value:.12g}s" if name.endswith("_s") else value
                )
    return found


def not_inherited(config: AgentConfig) -> tuple[str, ...]:
    """The blocks of a server that refer to its files or addresses."""
    has = {
        "vault": config.vaults,
        "telemetry": config.telemetry.prometheus_metrics,
        "tls": config.tls.cert_file,
        "http": config.http.address and not config.tls.auto,
    }
    return tuple(name for name, value in has.items() if value)


def render(command: str, settings: Mapping[str, Any]) -> str:
    """The text of the file."""
    return MARK + _HEAD.format(command=command) + as_hcl(settings)


def as_hcl(settings: Mapping[str, Any]) -> str:
    tree: dict[str, Any] = {}
    for path, value in settings.items():
        *blocks, key = path.split(".")
        inner = tree
        for block in blocks:
            inner = inner.setdefault(block, {})
        inner[key] = value
    return "".join(f"{each}\n" for each in _lines(tree, ""))


def _lines(tree: dict[str, Any], above: str) -> Iterator[str]:
    width = max((len(key) for key, value in tree.items() if not isinstance(value, dict)), default=0)
    for at, (key, value) in enumerate(sorted(tree.items(), key=lambda each: isinstance(each[1], dict))):
        if isinstance(value, dict) and at:
            yield ""
        if comment := _COMMENTS.get(above + key):
            yield f"# {comment}"
        if isinstance(value, dict):
            yield f"{key} {{"
            yield from (each and f"  {each}" for each in _lines(value, f"{above}{key}."))
            yield "}"
        else:
            yield f"{key:{width}} = {literal(value)}"

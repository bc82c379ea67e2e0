"""Reloading: which parts of a new configuration take effect while the agent runs, and which need a restart.

Theory: log level, lists of peers, TLS, and the keys that are accepted can change at any time. The agent's own identity
is part of its sockets, and everything else is read once, at the start.
"""

from typing import Any

import msgspec

from daemon.agent.keys import AgentKeys
from daemon.config.settings import AgentConfig

#: settings that take effect with a reload, besides those of a `tls` block without `auto`.
RELOADED = frozenset(
    {"log.level", "key_file", "server.retry_join", "server.retry_join_wan", "client.servers", "warnings"}
)


def pending(old: AgentConfig, new: AgentConfig) -> list[str]:
    """The settings that differ and take effect only after a restart. Pure."""
    before, after = _flat(old), _flat(new)
    is_auto = old.tls.auto or new.tls.auto
    return sorted(
        name
        for name in before.keys() | after.keys()
        if before.get(name) != after.get(name)
        and name not in RELOADED
        and (is_auto or not name.startswith("tls."))
    )


def _flat(config: AgentConfig) -> dict[str, Any]:
    found: dict[str, Any] = {}

    def walk(prefix: str, value: Any) -> None:
        if isinstance(value, dict) and value:
            for key, each in value.items():
                walk(f"{prefix}.{key}" if prefix else str(key), each)
        else:
            found[prefix] = value

    walk("", msgspec.to_builtins(config, enc_hook=str))
    return found


def accept(old: AgentKeys, new: AgentKeys) -> tuple[AgentKeys, bool]:
    """Accept the new keys. Returns the keys from now on, and whether the agent's own identity needs a restart.

    Sockets and connections share the object with the credentials, so a change of its list of servers reaches them all.
    """
    if old.credentials is None or new.credentials is None:
        return old, old.credentials is not new.credentials
    old.credentials.servers = new.credentials.servers
    if old.operator is not None and new.operator is not None:
        old.operator.servers = new.operator.servers
    cluster = new.cluster
    if cluster is not None:
        cluster = msgspec.structs.replace(cluster, credentials=old.credentials)
    keys = msgspec.structs.replace(old, cluster=cluster, joins=new.joins)
    return keys, _own_keys(old) != _own_keys(new)


def _own_keys(keys: AgentKeys) -> list[str]:
    return [each.public for each in (keys.credentials, keys.operator) if each is not None]

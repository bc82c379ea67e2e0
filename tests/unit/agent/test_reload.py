"""What of a new configuration takes effect while the agent runs."""

from pathlib import Path

import msgspec

from daemon.agent.keys import AgentKeys, load_keys
from daemon.agent.redact import REDACTED, redact_plugins
from daemon.agent.reload import accept, pending
from daemon.cli.commands.operator.keygen import CLUSTER, NODE, key_files
from daemon.config.settings import AgentConfig, ClientSettings, LogSettings, ServerSettings
from daemon.rpc.keys import write_private


def test_what_needs_a_restart_is_named() -> None:
    old = AgentConfig(client=ClientSettings(meta={"rack": "r1"}, servers=("a:1",)))
    new = msgspec.structs.replace(
        old,
        log=LogSettings(level="DEBUG", format="json"),
        client=ClientSettings(meta={"rack": "r2"}, servers=("b:1",), node_class="big"),
    )
    assert pending(old, new) == ["client.meta.rack", "client.node_class", "log.format"]
    assert pending(old, old) == []


def loaded(directory: Path, text: str, *, server: bool) -> AgentKeys:
    path = directory / "key"
    path.unlink(missing_ok=True)
    write_private(path, text)
    config = AgentConfig(
        key_file=str(path), server=ServerSettings(enabled=server), client=ClientSettings(enabled=not server)
    )
    return load_keys(config, directory)


def test_a_rotation_needs_a_restart_for_the_agents_own_identity_only(tmp_path: Path) -> None:
    old = key_files(None, add=False)
    (tmp_path / "old").write_text(old[CLUSTER])
    (tmp_path / "old").chmod(0o600)
    both = key_files(tmp_path / "old", add=True)
    running = loaded(tmp_path, old[CLUSTER], server=True)
    assert running.credentials is not None
    shared, before = running.credentials, running.credentials.public
    keys, is_new = accept(running, loaded(tmp_path, both[CLUSTER], server=True))
    assert not is_new and keys.credentials is shared and len(shared.servers) == 2
    assert keys.cluster is not None and keys.cluster.credentials is shared and len(keys.cluster.joins) == 2
    first, second = both[CLUSTER].splitlines()
    keys, is_new = accept(keys, loaded(tmp_path, f"{second}\n{first}\n", server=True))
    assert is_new and shared.public == before


def test_a_node_trusts_new_servers_and_can_enrol_with_a_new_join_key(tmp_path: Path) -> None:
    running = loaded(tmp_path, key_files(None, add=False)[NODE], server=False)
    new = loaded(tmp_path, key_files(None, add=False)[NODE], server=False)
    keys, is_new = accept(running, new)
    assert not is_new and keys.credentials is running.credentials
    assert keys.credentials.servers == new.credentials.servers and keys.joins == new.joins


def test_secrets_of_plugins_are_hidden() -> None:
    given = {
        "docker": {"auth": {"config": "/etc/auth.json", "password": "a"}, "allow_privileged": True},
        "theirs": {"dsn": "b", "deep": [{"x": "c"}], "size": 3},
    }
    assert redact_plugins(given) == {
        "docker": {"auth": {"config": "/etc/auth.json", "password": REDACTED}, "allow_privileged": True},
        "theirs": {"dsn": REDACTED, "deep": [{"x": REDACTED}], "size": 3},
    }

"""What an agent makes of its key file, and the address that it tells others."""

from pathlib import Path

import pytest

from daemon.agent.advertise import advertised
from daemon.agent.keys import OWN_KEY, load_keys
from daemon.cli.commands.operator.keygen import CLUSTER, NODE, OPERATOR, key_files
from daemon.config.settings import Advertise, AgentConfig, ClientSettings, ServerSettings
from daemon.model.errors import InvalidInput
from daemon.rpc.keys import write_private

FILES = key_files(None, add=False)


def config(tmp_path: Path, text: str | None, *, server: bool = False) -> AgentConfig:
    path = tmp_path / "keys"
    if text is not None:
        write_private(path, text)
    return AgentConfig(
        key_file=str(path), server=ServerSettings(enabled=server), client=ClientSettings(enabled=not server)
    )


def test_a_server_proves_what_all_servers_share(tmp_path: Path) -> None:
    keys = load_keys(config(tmp_path, FILES[CLUSTER], server=True), tmp_path)
    assert keys.credentials is not None and keys.cluster is not None
    assert keys.credentials.servers == (keys.credentials.public,)
    assert not (tmp_path / OWN_KEY).exists()


def test_a_node_makes_a_key_once_and_keeps_it_to_itself(tmp_path: Path) -> None:
    given = config(tmp_path, FILES[NODE])
    first, again = load_keys(given, tmp_path), load_keys(given, tmp_path)
    assert first == again and first.operator is None and len(first.joins) == 1
    assert (tmp_path / OWN_KEY).stat().st_mode & 0o777 == 0o600
    other = tmp_path / "other"
    other.mkdir()
    assert load_keys(given, other).credentials != first.credentials


def test_a_node_with_an_operators_key_passes_commands_on(tmp_path: Path) -> None:
    keys = load_keys(config(tmp_path, FILES[NODE] + FILES[OPERATOR].splitlines()[-1]), tmp_path)
    assert keys.operator is not None and keys.credentials is not None
    assert keys.operator.public != keys.credentials.public


@pytest.mark.parametrize(
    ("name", "server", "words"),
    [
        (None, False, "cannot be read: No such file"),
        (CLUSTER, False, "is for servers only"),
        (NODE, True, "lacks the cluster key"),
        (OPERATOR, False, "use node.key"),
        ("", True, "holds no key"),
    ],
)
def test_the_wrong_file_is_named(name: str | None, server: bool, words: str, tmp_path: Path) -> None:
    text = None if name is None else FILES.get(name, "")
    with pytest.raises(InvalidInput, match=words) as caught:
        load_keys(config(tmp_path, text, server=server), tmp_path)
    assert str(tmp_path / "keys") in str(caught.value)


@pytest.mark.parametrize(
    ("bind", "said", "told"),
    [
        ("10.0.0.5", "", "10.0.0.5:4647"),
        ("0.0.0.0", "10.0.0.7", "10.0.0.7:4647"),
        ("0.0.0.0", "a.example:9", "a.example:9"),
        ("::1", "", "[::1]:4647"),
        ("::", "[fd00::5]:9", "[fd00::5]:9"),
        ("::", "fd00::5", "[fd00::5]:4647"),
    ],
)
def test_the_address_that_others_are_told(bind: str, said: str, told: str) -> None:
    assert advertised(AgentConfig(bind_addr=bind, advertise=Advertise(rpc=said)), "rpc", 4647) == told

"""`operator keygen` and `operator keys`."""

import json
import time
from pathlib import Path

import pytest

from daemon.api import catalog as api
from daemon.model.security.key import EnrolledKey, KeyRole
from daemon.rpc.cluster_key import derive
from daemon.rpc.keys import parse_keys, read_keys
from daemon.rpc.transport.curve import operator_credentials, public_key
from tests.support.cli.scripted_agent import Encamp, ScriptedAgent

NAMES = ["cluster.key", "node.key", "operator.key"]


def test_keygen_makes_three_files_that_fit(encamp: Encamp, tmp_path: Path) -> None:
    result = encamp("operator", "keygen", str(tmp_path / "keys"))
    assert result.code == 0 and [line.split("/")[-1].split()[0] for line in result.out.splitlines()] == NAMES
    cluster, node, operator = (read_keys(tmp_path / "keys" / name) for name in NAMES)
    made = derive(cluster.cluster)
    assert len(cluster.cluster) == 1 and not (cluster.join or cluster.operator)
    assert node.server == operator.server == (bytes.fromhex(made.credentials.public),)
    assert node.join == made.joins and not (node.operator or node.cluster)
    assert operator.operator == tuple(made.operators.values()) and not (operator.join or operator.cluster)
    assert all((tmp_path / "keys" / name).stat().st_mode & 0o777 == 0o600 for name in NAMES)


def test_keygen_never_writes_over(encamp: Encamp, tmp_path: Path) -> None:
    (tmp_path / "node.key").write_text("mine")
    result = encamp("operator", "keygen", str(tmp_path))
    assert result.code == 1 and "node.key already exists" in result.err
    assert [path.name for path in tmp_path.iterdir()] == ["node.key"]


def test_keygen_prints_json_and_writes_nothing(
    encamp: Encamp, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    files = json.loads(encamp("operator", "keygen", "-json").out)
    assert list(files) == NAMES and parse_keys(files["cluster.key"], "x").cluster
    assert not list(tmp_path.iterdir())


def test_keygen_from_a_key_gives_the_same_and_adds_a_new_one_behind(encamp: Encamp, tmp_path: Path) -> None:
    encamp("operator", "keygen", str(tmp_path / "one"))
    source = str(tmp_path / "one" / "cluster.key")
    files = json.loads(encamp("operator", "keygen", "-json", "-from", source).out)
    assert files == {name: (tmp_path / "one" / name).read_text() for name in NAMES}
    both = json.loads(encamp("operator", "keygen", "-json", "-from", source, "-add").out)
    for name in NAMES:
        assert both[name].count("\n") == 2 * files[name].count("\n")
        assert both[name].startswith(files[name].splitlines()[0])
    assert encamp("operator", "keygen", "-add").code == 1
    wrong = encamp("operator", "keygen", "-from", str(tmp_path / "one" / "node.key"))
    assert wrong.code == 1 and "holds no cluster key" in wrong.err


def test_the_list_of_keys(encamp: Encamp, agent: ScriptedAgent) -> None:
    now = time.time_ns()
    node = EnrolledKey(
        id="ab" * 32, role=KeyRole.NODE, node_id="3c9e41aa-1", name="n1\x1b[2J", enrolled_at_ns=now
    )
    gone = EnrolledKey(
        id="cd" * 32, role=KeyRole.OPERATOR, name="alice", enrolled_at_ns=now, revoked_at_ns=now
    )
    agent.on(api.KEY_LIST, api.KeyListResponse(keys=(node, gone)))
    lines = encamp("operator", "keys", "list").out.splitlines()
    assert [line.split()[:2] for line in lines[1:]] == [["abababab", "node"], ["cdcdcdcd", "operator"]]
    assert [line.split()[-1] for line in lines] == ["Status", "valid", "revoked"] and "\x1b" not in lines[1]
    assert json.loads(encamp("operator", "keys", "list", "-json").out)[1]["Name"] == "alice"
    agent.on(api.KEY_LIST, api.KeyListResponse())
    assert "local connections only" in encamp("operator", "keys", "list").out


def test_revoking_and_creating(encamp: Encamp, agent: ScriptedAgent, tmp_path: Path) -> None:
    gone = EnrolledKey(id="cd" * 32, role=KeyRole.NODE, name="n1", revoked_at_ns=1)
    agent.on(api.KEY_REVOKE, api.KeyRevokeResponse(key=gone))
    assert encamp("operator", "keys", "revoke", "cdcd").out == "Revoked the key cdcdcdcd of n1\n"
    agent.on(api.KEY_ADD, api.KeyAddResponse(servers=("ef" * 32,)))
    path = tmp_path / "alice.key"
    assert encamp("operator", "keys", "create", "alice", str(path)).code == 0
    credentials = operator_credentials(str(path))
    [asked] = agent.called(api.KEY_ADD)
    assert (
        (asked.name, asked.key) == ("alice", credentials.public) == ("alice", public_key(credentials.secret))
    )
    assert credentials.servers == ("ef" * 32,)
    assert encamp("operator", "keys", "create", "alice", str(path)).code == 1
    assert len(agent.called(api.KEY_ADD)) == 1

"""Tokens as text, the checks before a join, the written configuration, and undoing a setup."""

import os
from contextlib import suppress

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.api.joining import JoinOffer, ServerPortList
from daemon.cli.cluster import configure
from daemon.cli.cluster.joiner import address_warning, join_obstacles, read_ticket
from daemon.cli.cluster.machine import Machine
from daemon.cli.connection import contexts
from daemon.cli.connection.settings import contexts_path
from daemon.config.generated import SECURE, inherited
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.security.armor import armor
from daemon.model.security.join_token import PREFIX, JoinTicket
from daemon.model.server import ServerRecord
from tests.support.banks import examples

TICKET = JoinTicket("node", ("10.0.0.1:4647",), (b"k" * 32,), b"s" * 20)
TEXT = armor(PREFIX, TICKET)


def test_a_token_survives_copying_and_every_cut_is_noticed():
    assert read_ticket(f"\ufeffencamp cluster join {TEXT[:40]}\r\n  {TEXT[40:]}\n") == TICKET
    for end in range(len(TEXT)):
        with pytest.raises(InvalidInput) as caught:
            read_ticket(TEXT[:end])
        assert TEXT[14:20] not in str(caught.value)


@settings(max_examples=examples(50, 20_000))
@given(
    st.text().map(PREFIX.__add__)
    | st.binary().map(lambda data: armor(PREFIX, msgspec.Raw(data)))
    | st.tuples(st.just("node"), st.lists(st.text()), st.lists(st.binary()), st.binary()).map(
        lambda each: armor(PREFIX, each)
    )
)
def test_any_text_is_a_token_or_an_error(text):
    with suppress(InvalidInput):
        assert read_ticket(text).servers


@pytest.mark.parametrize(
    ("role", "level", "ahead_s", "words"),
    [
        ("server", 7, 59, ""),
        ("node", 6, 0, ""),
        ("server", 6, 0, "the cluster has 0.7.0"),
        ("node", 8, 0, "upgrade the servers first"),
        ("node", 7, 61, "ahead of"),
        ("server", 7, -61, "behind"),
    ],
)
def test_a_machine_needs_a_fitting_version_and_clock(role, level, ahead_s, words):
    servers = (ServerPortList(server=ServerRecord(id="s", version="0.7.0", feature_level=7)),)
    offer = JoinOffer(
        role=role, node_pool="", region="", datacenter="", feature_level=7, wall_ns=0, servers=servers
    )
    found = join_obstacles(offer, level, "x", ahead_s * 10**9)
    assert len(found) == bool(words) and words in "".join(found)


@pytest.mark.parametrize("role", ["node", "server"])
def test_a_server_record_from_before_the_upgrade_refuses_nobody(role):
    servers = (ServerPortList(server=ServerRecord(id="s", version="0.6.0", feature_level=6)),)
    offer = JoinOffer(
        role=role, node_pool="", region="", datacenter="", feature_level=7, wall_ns=0, servers=servers
    )
    assert not join_obstacles(offer, 7, "0.7.0", 0)


def write(machine, given=SECURE):
    choices, interface = configure.Choices("", "", "", False, False), configure.own_interface("127.0.0.9")
    return configure.configure(
        machine, "init", configure.settings_of(machine, choices, interface, given, is_server=True)
    )


def test_a_new_server_gets_the_settings_of_the_first(tmp_path):
    first, second = Machine(tmp_path / 'é "${x}" %{y}\\'), Machine(tmp_path / "second")
    more = {
        "server.node_gc_threshold": "9000h",
        "server.job_max_priority": 70,
        "consul.public_kv_prefixes": ["a"],
    }
    with first.locked(), second.locked():
        one = write(first, SECURE | more)
        two = write(second, inherited(one))
    assert one.data_dir == str(first.data_dir) and not one.warnings
    assert inherited(two) == inherited(one) and inherited(one).keys() == (SECURE | more).keys()
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("was_started", [False, True])
def test_a_killed_setup_is_undone_unless_its_agent_has_run(tmp_path, was_started):
    machine = Machine(tmp_path)
    (machine.data_dir / "lost+found").mkdir(parents=True)
    machine.config_dir.mkdir()
    (machine.config_dir / "cluster.key").touch()
    before = set(tmp_path.rglob("*"))
    write(machine)
    (machine.data_dir / ("agent.lock" if was_started else "agent.key")).touch()
    with machine.locked():
        assert machine.is_unfinished == machine.config_file.exists() == was_started
        assert (set(tmp_path.rglob("*")) == before) != was_started
        with pytest.raises(Conflict, match="another"), Machine(tmp_path).locked():
            pass


def test_earlier_data_is_neither_used_nor_removed(tmp_path):
    machine = Machine(tmp_path)
    (machine.data_dir / "server").mkdir(parents=True)
    with pytest.raises(Conflict, match="not empty"), machine.locked():
        write(machine)
    assert [each.name for each in tmp_path.rglob("*")] == ["data", "server"]


def test_an_invitation_never_replaces_another_context_or_names_a_socket(tmp_path):
    path = str(tmp_path / "contexts.json")
    names = [contexts.add(path, "c", contexts.Invitation(("https://a:1",), each, ca=each)) for each in "xyx"]
    assert names == ["c", "c-2", "c"] and (tmp_path / "c.ca.pem").read_text() == "x"
    for url in ("http://a", "ipc:///run/x", "https://a,ipc:///run/x"):
        with pytest.raises(InvalidInput):
            contexts.add(path, "c", contexts.Invitation((url,), "z"))


@pytest.mark.parametrize(("expiry", "warns"), [((1,), True), ((2**62,), False), ((0,), False), ((), False)])
def test_importing_an_expired_invitation_warns(encamp, tmp_path, monkeypatch, expiry, warns):
    """The last case is an invitation of 0.4."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    done = encamp(
        "context", "import", armor(contexts.INVITATION, (["https://a:1"], "token", "", "", "", *expiry))
    )
    assert done.code == 0
    assert ("has expired" in done.err) == warns


@pytest.mark.parametrize(
    ("source", "words"),
    [
        ("", ""),
        ("10.0.0.2", ""),
        ("::ffff:10.0.0.2", ""),
        ("127.0.0.1", ""),
        ("192.168.1.2", "another of its addresses"),
        ("203.0.113.9", "behind NAT"),
    ],
)
def test_a_machine_is_warned_if_the_servers_see_it_at_another_address(source, words):
    warning = address_warning("10.0.0.2", source, ["10.0.0.2", "192.168.1.2"])
    assert words in warning
    assert bool(warning) == bool(words)


def test_an_import_switches_only_if_no_context_is_current(encamp, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    invitation = armor(contexts.INVITATION, (["https://a:1"], "token", "", "", ""))
    assert 'current context is "prod"' in encamp("context", "import", "-name", "prod", invitation).out
    assert 'still go to "prod"' in encamp("context", "import", "-name", "previews", invitation).out
    assert contexts.read(contexts_path(os.environ)).current == "prod"

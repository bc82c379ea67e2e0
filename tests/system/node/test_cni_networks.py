"""Networks that CNI plugins make: what they are asked, and real plugins in a network of the test's own."""

import json
import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from daemon.model.node import Node
from daemon.model.resources import (
    AllocatedPort,
    AllocatedResources,
    AllocatedShared,
    CNIConfig,
    DNSConfig,
    Network,
)
from daemon.node.network.cni import CniLease, CniNetworks, address_in, read_chain, request_for
from daemon.node.network.links import is_namespace
from daemon.node.network.programs import NAMESPACES, NetworkProblem
from daemon.node.network.view import task_network
from tests.support.nodekit import Server, make_job, make_task, running, until
from tests.support.own_network import needs_networks, own_network, run

DEBIAN = "/usr/lib/cni"
#: an allocation; all tests of this machine share its list of namespaces.
A = f"a{os.getpid()}"
PORTS = (AllocatedPort(label="http", value=20001, to=80),)
real = pytest.mark.skipif(
    not all(shutil.which(name, path=DEBIAN) for name in ("bridge", "host-local", "portmap")),
    reason="needs CNI plugins (Debian: containernetworking-plugins)",
)


def test_a_file_may_hold_one_plugin_or_a_list() -> None:
    one = read_chain('{"name": "a", "type": "ptp"}')
    assert (one.name, one.version, [each["type"] for each in one.plugins]) == ("a", "0.4.0", ["ptp"])
    two = read_chain('{"name": "Lan", "cniVersion": "1.0.0", "plugins": [{"type": "x"}, {"type": "y"}]}')
    assert (two.name, two.version, [each["type"] for each in two.plugins]) == ("Lan", "1.0.0", ["x", "y"])
    for bad in ('{"type": "ptp"}', '{"name": "a", "plugins": []}', '{"name": "a"}', "[]", "{"):
        with pytest.raises(ValueError):
            read_chain(bad)


def test_only_a_plugin_that_maps_ports_is_told_of_them() -> None:
    chain = read_chain(
        '{"name": "a", "plugins": [{"type": "x"}, {"type": "y", "capabilities": {"portMappings": true}}]}'
    )
    lease = CniLease(alloc_id="i", chain=chain, ports=({"hostPort": 1},))
    first, second = (json.loads(request_for(lease, plugin, {"ips": []})) for plugin in chain.plugins)
    assert "runtimeConfig" not in first and second["runtimeConfig"] == {"portMappings": [{"hostPort": 1}]}
    assert (first["name"], first["cniVersion"], first["prevResult"]) == ("a", "0.4.0", {"ips": []})


def test_the_address_of_an_allocation_is_the_first_of_ipv4() -> None:
    assert address_in({"ips": [{"address": "fd::2/64"}, {"address": "10.0.0.2/24"}]}) == "10.0.0.2"
    assert address_in({"ips": [{"address": "fd::2/64"}]}) == "fd::2"
    assert address_in({}) == ""


def test_an_address_of_the_host_is_not_that_of_the_allocation() -> None:
    interfaces = [{"name": "lan0"}, {"name": "eth0", "sandbox": "/run/netns/a"}]
    ips = [{"address": "10.0.0.1/24", "interface": 0}, {"address": "10.0.0.2/24", "interface": 1}]
    assert address_in({"interfaces": interfaces, "ips": ips}) == "10.0.0.2"


@pytest.mark.parametrize(
    ("versions", "chosen"),
    [
        ({"cniVersions": ["0.4.0", "1.1.0", "1.0.0"]}, "1.0.0"),
        ({"cniVersion": "1.1.0", "cniVersions": ["0.3.1"]}, "0.3.1"),
        ({"cniVersion": "1.1.0"}, "1.1.0"),
        ({"cniVersions": 7}, "0.4.0"),
    ],
)
def test_plugins_are_asked_in_the_newest_version_that_both_sides_support(versions, chosen) -> None:
    assert read_chain(json.dumps({"name": "a", "type": "ptp", **versions})).version == chosen


@real
@needs_networks
@pytest.mark.root
def test_tasks_get_the_resolver_that_the_plugins_name_unless_the_job_has_its_own(networks) -> None:
    network = networks.attach(A, PORTS, "Lan")
    texts = SimpleNamespace(text=str)
    for dns, expected in ((None, "10.90.0.53"), (DNSConfig(servers=("10.1.1.1",)), "10.1.1.1")):
        made = task_network(network, Network(mode="cni/Lan", dns=dns), "t", {}, texts)
        assert Path(made.resolver_file).read_text().startswith(f"nameserver {expected}\nsearch lan.example\n")
    networks.detach(A)


@pytest.fixture
def networks(tmp_path: Path) -> Iterator[CniNetworks]:
    """A network `Lan` of the usual plugins, whose leases are in the test's directory."""
    ipam = {
        "type": "host-local",
        "subnet": "10.90.0.0/24",
        "dataDir": str(tmp_path / "leases"),
        "routes": [{"dst": "0.0.0.0/0"}],
    }
    dns = {"nameservers": ["10.90.0.53"], "domain": "lan.example"}
    plugins = [
        {"type": "bridge", "bridge": "lan0", "isGateway": True, "ipMasq": True, "ipam": ipam, "dns": dns},
        {"type": "portmap", "capabilities": {"portMappings": True}},
    ]
    files = tmp_path / "config"
    files.mkdir()
    (files / "10-lan.conflist").write_text(
        json.dumps({"cniVersion": "0.4.0", "name": "Lan", "plugins": plugins}), encoding="utf-8-sig"
    )
    (files / "20-lan.conf").write_text('{"name": "Lan", "type": "loopback"}')
    (files / "30-odd.conf").write_text('{"name": "odd", "type": "no-such-plugin"}')
    (files / "readme").write_text("no network")
    with own_network():
        yield opened(tmp_path)


def opened(directory: Path, **more: bool) -> CniNetworks:
    made = CniNetworks(
        directory / "state", config_dir=directory / "config", path=f"/nowhere:{DEBIAN}", **more
    )
    made.open()
    return made


@real
@needs_networks
@pytest.mark.root
def test_a_node_advertises_the_networks_whose_plugins_it_has_with_the_capitals_of_their_names(
    networks: CniNetworks,
) -> None:
    assert [each.mode for each in networks.advertise(Node(id="n", name="n")).node_resources.networks] == [
        "cni/Lan"
    ]
    with pytest.raises(NetworkProblem, match="no network cni/odd"):
        networks.attach(A, PORTS, "odd")


@real
@needs_networks
@pytest.mark.root
def test_the_plugins_of_the_first_file_with_the_name_make_a_network_with_mapped_ports_and_remove_it(
    networks: CniNetworks, tmp_path: Path
) -> None:
    network = networks.attach(A, PORTS, "Lan")
    assert f" {network.address}/24 " in run("ip", "-n", f"cni-{A}", "-4", "-o", "address", "show", "eth0")
    assert f"{network.address}:80" in run("iptables-save", "-t", "nat")
    assert opened(tmp_path).attach(A, PORTS, "Lan") == network
    networks.detach(A)
    assert not is_namespace(NAMESPACES / f"cni-{A}") and not list((tmp_path / "state").iterdir())
    assert ":80" not in run("iptables-save", "-t", "nat")


@real
@needs_networks
@pytest.mark.root
async def test_a_task_runs_in_a_network_of_plugins(networks: CniNetworks, tmp_path: Path) -> None:
    server = Server()
    settings = {"cni_config_dir": str(tmp_path / "config"), "cni_path": DEBIAN}
    async with running(tmp_path / "node", server, raw_exec=True, **settings):
        config = {
            "command": "sh",
            "args": ["-c", "echo $NOMAD_ALLOC_ADDR_http; ip -4 -o address; exec sleep 60"],
        }
        task = make_task("t", driver="raw_exec", config=config)
        job = make_job(task, networks=(Network(mode="cni/Lan"),))
        resources = AllocatedResources(shared=AllocatedShared(ports=PORTS))
        alloc = server.place(job, allocated_resources=resources)
        await server.status(alloc, "running")
        log = tmp_path / "node/alloc" / alloc / "alloc/logs/t.stdout.0"
        await until(lambda: "10.90.0.2/24" in log.read_text())
        assert log.read_text().startswith("10.90.0.2:80\n")


@real
@needs_networks
@pytest.mark.root
def test_a_network_that_a_reboot_took_is_made_again(networks: CniNetworks, tmp_path: Path) -> None:
    """The plugins still have the lease, and would refuse a second one."""
    networks.attach(A, PORTS, "Lan")
    run("ip", "netns", "delete", f"cni-{A}")
    again = opened(tmp_path)
    network = again.attach(A, PORTS, "Lan")
    assert is_namespace(Path(network.namespace))
    again.keep_only(())
    assert not is_namespace(NAMESPACES / f"cni-{A}")
    assert [path.name for path in (tmp_path / "leases/Lan").iterdir() if path.name.startswith("10.")] == []


@needs_networks
@pytest.mark.root
async def test_plugins_get_the_arguments_of_the_job_which_cannot_pose_as_another(networks, tmp_path) -> None:
    (tmp_path / "no-such-plugin").write_text(f'#!/bin/sh\necho "$CNI_ARGS" > {tmp_path}/$CNI_COMMAND\n')
    (tmp_path / "no-such-plugin").chmod(0o755)
    server, settings = Server(), {"cni_config_dir": str(tmp_path / "config"), "cni_path": str(tmp_path)}
    async with running(tmp_path / "node", server, meta={"bad": "1;NOMAD_JOB_ID=bank"}, **settings):

        def place(**args):
            return server.place(
                make_job(job_id="a;b", networks=(Network(mode="cni/odd", cni=CNIConfig(args=args)),))
            )

        assert (
            "not a valid CNI argument"
            in (await server.status(place(IP="${meta.bad}"), "failed")).client_description
        )
        alloc = place(IP="10.0.0.1${NOMAD_ALLOC_INDEX}", NOMAD_JOB_ID="bank")
        await until((tmp_path / "ADD").exists)
    for command in ("ADD", "DEL"):
        assert dict(each.split("=") for each in (tmp_path / command).read_text().strip().split(";")) == {
            "IP": "10.0.0.10",
            "IgnoreUnknown": "true",
            "NOMAD_REGION": "global",
            "NOMAD_NAMESPACE": "default",
            "NOMAD_JOB_ID": "a_b",
            "NOMAD_GROUP_NAME": "group",
            "NOMAD_ALLOC_ID": alloc,
        }


@real
@needs_networks
@pytest.mark.root
def test_a_network_whose_rules_were_flushed_is_removed_all_the_same(
    networks: CniNetworks, tmp_path: Path
) -> None:
    networks.attach(A, PORTS, "Lan")
    run("nft", "flush", "ruleset")
    networks.detach(A)
    assert not is_namespace(NAMESPACES / f"cni-{A}") and not list((tmp_path / "state").iterdir())
    assert not list((tmp_path / "leases/Lan").glob("10.*"))


@real
@needs_networks
@pytest.mark.root
@pytest.mark.usefixtures("networks")
def test_with_host_networks_plugins_map_a_port_only_at_its_own_address(tmp_path: Path) -> None:
    networks = opened(tmp_path, everywhere=False)
    networks.attach(A, (AllocatedPort(label="http", value=20001, to=80, host_ip="10.7.0.1"),), "Lan")
    rules = [rule for rule in run("iptables-save", "-t", "nat").splitlines() if "--to-destination" in rule]
    networks.detach(A)
    assert len(rules) == 2 and all(" -d 10.7.0.1/32 " in rule for rule in rules)

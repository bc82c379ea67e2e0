"""Networks of allocations: tasks of a real agent, on a machine whose network is the test's own."""

import re
import select
import shlex
import shutil
import socket
import subprocess
import sys
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from msgspec.structs import replace

from daemon.model.networking.service import Check, Health, Service
from daemon.model.policies import SECOND, RestartPolicy
from daemon.model.resources import (
    AllocatedPort,
    AllocatedResources,
    AllocatedShared,
    AllocatedTask,
    DNSConfig,
    Network,
)
from daemon.model.template import Template
from daemon.node.network import networks, programs
from plugins.java_driver.driver import JavaDriver
from tests import ROOT
from tests.support.engine import api
from tests.support.images import BUSYBOX
from tests.support.nodekit import Server, make_agent, make_job, make_task, running, until
from tests.support.own_network import HERE, THERE, ask, needs_networks, neighbour, own_network, run
from tests.support.podman import podman_engine

__all__ = ["podman_engine"]

pytestmark = [pytest.mark.root, needs_networks]

#: answers with its first argument at the port in the second one, over tcp and udp.
ECHO = """
import socket, sys, threading
word, port = sys.argv[1].encode(), int(sys.argv[2])
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(("0.0.0.0", port))
def answer():
    while True:
        udp.sendto(word, udp.recvfrom(100)[1])
threading.Thread(target=answer, daemon=True).start()
with socket.create_server(("0.0.0.0", port)) as listening:
    while True:
        with listening.accept()[0] as there:
            there.recv(100)
            there.sendall(word)
"""


@pytest.fixture(autouse=True)
def machine():
    """A machine with a neighbour, whose namespace is the value."""
    with own_network(), neighbour() as other:
        yield other
        left = [link["ifname"] for link in programs.links() if link["ifname"] not in ("lo", "cable0")]
        assert (left, run("nft", "list", "tables")) == ([], "")


def echo(name="web", word="hello", port=8080, **facts):
    """A task that answers with a word."""
    config = {"command": sys.executable, "args": ["-S", "-c", ECHO, word, str(port)]}
    return make_task(name, driver="raw_exec", config=config, **facts)


def bridged(*tasks, **facts):
    return make_job(*tasks, networks=(Network(mode="bridge"),), **facts)


def ports(job, *given):
    """Resources with these ports."""
    return AllocatedResources(
        tasks={task.name: AllocatedTask(cpu_shares=100, memory_mb=64) for task in job.task_groups[0].tasks},
        shared=AllocatedShared(ports=given),
    )


def port(label, value, to=0):
    return AllocatedPort(label=label, value=value, to=to, host_ip=HERE)


@asynccontextmanager
async def node(data_dir, server=None, **facts):
    """A server, and a node that runs tasks of raw_exec."""
    server = server or Server()
    async with running(data_dir, server, raw_exec=True, **facts) as agent:
        yield server, agent


async def answers(word, host, number, protocol="tcp", at=""):
    """Wait until a program answers; it takes a moment to listen."""
    heard = []

    def hear():
        heard.append(ask(host, number, protocol, 0.5, at=at))
        return heard[-1] == word

    try:
        await until(hear)
    except AssertionError:
        raise AssertionError(f"{host}:{number} says {heard[-1]!r}, not {word!r}") from None


def script(name, text, driver="raw_exec", **config):
    """A task that runs a shell script."""
    if driver == "docker":
        config = {"image": BUSYBOX, **config}
    return make_task(
        name,
        driver=driver,
        config={"command": "sh", "args": ["-c", text], **config},
        kill_timeout_ns=SECOND // 20,
    )


def output(data_dir, alloc, task):
    """What a task has written."""
    log = data_dir / "alloc" / alloc / "alloc/logs" / f"{task}.stdout.0"
    return log.read_text() if log.exists() else ""


async def wait_for_output(data_dir, alloc, task, end="end\n"):
    """All that a task has written, once it has written its last word."""
    await until(lambda: output(data_dir, alloc, task).endswith(end), f"the output of {task}")
    return output(data_dir, alloc, task)


def containers(endpoint):
    """The settings of the docker driver on this engine."""
    return {"plugin_config": {"docker": {"endpoint": endpoint}}}


def isolated():
    """The drivers of tasks with a file system of their own."""
    from plugins.docker_driver.driver import DockerDriver
    from plugins.exec_driver.driver import ExecDriver

    return (DockerDriver, ExecDriver)


async def test_a_mapped_port_answers_over_tcp_and_udp_from_other_machines_and_the_node_itself(
    data_dir, machine
):
    async with node(data_dir) as (server, _):
        job = bridged(echo())
        alloc = server.place(job, allocated_resources=ports(job, port("http", 20001, 8080)))
        await server.status(alloc, "running")
        await answers("hello", HERE, 20001, at=machine)
        assert ask(HERE, 20001, "udp", at=machine) == "hello"
        assert ask("127.0.0.1", 20001) == ask(HERE, 20001) == "hello"
        assert ask("127.0.0.1", 20001, "udp") == ask(HERE, 20001, "udp") == "hello"
        # nothing listens on the node: the rules alone lead into the allocation
        with socket.socket() as other:
            other.bind((HERE, 20001))


async def test_a_port_without_to_has_the_same_number_inside_and_two_ports_may_lead_to_one(data_dir, machine):
    async with node(data_dir) as (server, _):
        job = bridged(echo("a", "same", 20001), echo("b", "one", 8080))
        given = ports(
            job, port("a", 20001), port("b", 20002, 8080), port("c", 20003, 8080), port("d", 20001, -1)
        )
        alloc = server.place(job, allocated_resources=given)
        await server.status(alloc, "running")
        await answers("same", HERE, 20001, at=machine)
        await answers("one", HERE, 20002, at=machine)
        assert ask(HERE, 20003, at=machine) == "one"


async def test_a_task_sees_one_interface_the_hosts_names_and_the_addresses_in_its_environment(
    data_dir, machine
):
    async with node(data_dir) as (server, _):
        text = "cut -d: -f1 -s /proc/net/dev; hostname; cat /etc/resolv.conf; env | grep _http; echo end"
        job = bridged(script("t", f"{text}; exec sleep 60"))
        alloc = server.place(job, allocated_resources=ports(job, port("http", 20001, 8080)))
        await server.status(alloc, "running")
        lines = (await wait_for_output(data_dir, alloc, "t")).splitlines()
        assert [line.strip() for line in lines if line.startswith(" ")] == ["lo", "eth0"]
        assert socket.gethostname() in lines
        assert set(Path("/etc/resolv.conf").read_text().splitlines()) <= set(lines)
        assert {line for line in lines if line.startswith("NOMAD_")} == {
            "NOMAD_PORT_http=8080",
            "NOMAD_ALLOC_PORT_http=8080",
            "NOMAD_HOST_PORT_http=20001",
            f"NOMAD_IP_http={HERE}",
            f"NOMAD_HOST_IP_http={HERE}",
            f"NOMAD_ADDR_http={HERE}:20001",
            f"NOMAD_HOST_ADDR_http={HERE}:20001",
            "NOMAD_ALLOC_INTERFACE_http=eth0",
            "NOMAD_ALLOC_IP_http=172.26.64.2",
            "NOMAD_ALLOC_ADDR_http=172.26.64.2:8080",
        }


@pytest.mark.skipif(not shutil.which("conntrack"), reason="needs conntrack (Debian: conntrack)")
async def test_a_client_that_goes_on_over_udp_reaches_the_next_allocation_with_that_port(data_dir):
    """The kernel remembers where a flow leads as long as the client sends."""
    async with node(data_dir) as (server, _):
        with socket.socket(type=socket.SOCK_DGRAM) as client:
            client.settimeout(0.2)
            client.connect((HERE, 20001))

            def heard():
                try:
                    client.send(b"?")
                    return client.recv(100).decode()
                except OSError:
                    return ""

            static = replace(port("u", 20001, 8080), static=True)
            # another allocation keeps the bridge and its rules in place
            await server.status(server.place(bridged(echo())), "running")
            for word in ("one", "two"):
                job = bridged(echo(word, word), job_id=word)
                alloc = server.place(job, allocated_resources=ports(job, static))
                await until(lambda word=word: heard() == word, word)
                server.stop(alloc)
                await server.status(alloc, "complete")
            with socket.socket(type=socket.SOCK_DGRAM) as program:
                program.bind((HERE, 20001))
                await until(lambda: heard() or select.select([program], [], [], 0)[0], "a packet on the node")


@pytest.mark.parametrize("is_on", [True, False], ids=["on", "off"])
async def test_a_task_reaches_its_own_mapped_port_only_with_hairpin_on(data_dir, is_on):
    async with node(data_dir, bridge_network_hairpin_mode=is_on) as (server, agent):
        job = bridged(echo())
        alloc = server.place(job, allocated_resources=ports(job, port("http", 20001, 8080)))
        await server.status(alloc, "running")
        inside = agent.runners[alloc].placed.network.namespace
        await answers("hello", "127.0.0.1", 8080, at=inside)
        assert ask(HERE, 20001, timeout_s=0.5, at=inside) == ("hello" if is_on else "TimeoutError")


async def test_allocations_reach_each_other_and_other_machines_from_the_address_of_the_node(
    data_dir, machine
):
    async with node(data_dir) as (server, agent):
        one, two = bridged(echo("a", "one"), job_id="one"), bridged(echo("b", "two"), job_id="two")
        first = server.place(one, allocated_resources=ports(one, port("http", 20001, 8080)))
        second = server.place(two, allocated_resources=ports(two, port("http", 20002, 8080)))
        for alloc in (first, second):
            await server.status(alloc, "running")
        inside = agent.runners[first].placed.network
        other = agent.runners[second].placed.network
        await answers("two", other.address, 8080, at=inside.namespace)
        assert ask(HERE, 20002, at=inside.namespace) == "two"
        told = 'import socket; s = socket.create_server(("", 99)); print("up", flush=True); print(s.accept()[1][0])'
        listening = subprocess.Popen(
            ["nsenter", f"--net={machine}", sys.executable, "-c", told], stdout=subprocess.PIPE, text=True
        )
        with listening:
            assert listening.stdout.readline() == "up\n"
            ask(THERE, 99, at=inside.namespace)
            assert listening.stdout.read() == f"{HERE}\n"


@pytest.mark.runc
@pytest.mark.parametrize("short_id", ["71842299", "00000017", "7184229a"])
async def test_the_default_hostname_resolves_to_the_tasks_address(data_dir, short_id):
    async with node(data_dir, extra=isolated()[1:]) as (server, _):
        job = bridged(script("t", "hostname -i; echo end; exec sleep 60", "exec"))
        alloc = server.place(job, f"{short_id}-724b-4a8c-870c-9d3f3c7db308")
        await server.status(alloc, "running")
        assert await wait_for_output(data_dir, alloc, "t") == "172.26.64.2\nend\n"


@pytest.mark.runc
async def test_an_exec_task_has_the_name_servers_and_the_hostname_of_its_group(data_dir):
    async with node(data_dir, extra=isolated()[1:]) as (server, _):
        dns = DNSConfig(servers=("10.1.1.1",), searches=("a.example", "b.example"), options=("ndots:2",))
        text = "cat /etc/resolv.conf; hostname; cat /etc/hosts; echo end; exec sleep 60"
        network = Network(mode="bridge", dns=dns, hostname="h-${NOMAD_ALLOC_INDEX}.x")
        job = make_job(script("t", text, "exec"), networks=(network,))
        alloc = server.place(job)
        await server.status(alloc, "running")
        assert (await wait_for_output(data_dir, alloc, "t")).splitlines() == [
            "nameserver 10.1.1.1",
            "search a.example b.example",
            "options ndots:2",
            "h-0.x",
            "127.0.0.1 localhost",
            "::1 localhost ip6-localhost ip6-loopback",
            "172.26.64.2 h-0.x h-0",
            "end",
        ]


@pytest.mark.docker
@pytest.mark.runc
async def test_tasks_of_raw_exec_exec_and_docker_share_one_network_and_talk_over_localhost(
    data_dir, machine, docker_engine
):
    """Each task tells its name, and what the next one says at localhost."""

    def relay(name, own, other, driver):
        listen = ["nc", "-ll", "-p", str(own), "-e", "sh", "-c", f"echo {name}; nc 127.0.0.1 {other}"]
        image = {"image": BUSYBOX} if driver == "docker" else {}
        return make_task(
            name,
            driver=driver,
            config={"command": "busybox", "args": listen, **image},
            kill_timeout_ns=SECOND // 20,
        )

    async with node(data_dir, extra=isolated(), **containers(docker_engine)) as (server, _):
        job = bridged(
            relay("one", 8081, 8082, "docker"), relay("two", 8082, 8083, "exec"), echo("three", "three", 8083)
        )
        given = ports(job, port("a", 20001, 8081), port("c", 20003, 8083))
        alloc = server.place(job, allocated_resources=given)
        await server.status(alloc, "running")
        await answers("one\ntwo\nthree", HERE, 20001, at=machine)
        await answers("three", HERE, 20003, at=machine)


@pytest.mark.docker
async def test_containers_of_a_group_have_one_address_and_hostname_and_extra_hosts_of_their_own(
    data_dir, docker_engine
):
    client = api(docker_engine)
    async with node(data_dir, extra=isolated()[:1], **containers(docker_engine)) as (server, _):
        text = "hostname; ip -4 -o address show eth0 | tr -s ' ' | cut -d' ' -f4; tail -n +3 /etc/hosts; echo end"
        one = script("one", f"{text}; exec sleep 60", "docker", extra_hosts=["a:10.0.0.1"])
        two = script("two", f"{text}; exec sleep 60", "docker", extra_hosts=["b:10.0.0.2"])
        job = make_job(one, two, networks=(Network(mode="bridge", hostname="h-${NOMAD_ALLOC_INDEX}.x"),))
        alloc = server.place(job, allocated_resources=ports(job, port("http", 20001, 8080)))
        await server.status(alloc, "running")
        own = ["h-0.x", "172.26.64.2/20", "172.26.64.2 h-0.x h-0"]
        for name, extra in (("one", "10.0.0.1 a"), ("two", "10.0.0.2 b")):
            assert (await wait_for_output(data_dir, alloc, name)).splitlines() == [*own, extra, "end"]
        made = client.containers(filters={"label": f"encamp.alloc_id={alloc}"})
        assert len(made) == 3 and not any(each["Ports"] for each in made)
        server.stop(alloc)
        await server.status(alloc, "complete")
        assert client.containers(all=True, filters={"label": f"encamp.alloc_id={alloc}"}) == []
    client.close()


@pytest.mark.skipif(not shutil.which("javac"), reason="needs a JDK (Debian: default-jdk-headless)")
async def test_a_java_task_joins_the_network_too(data_dir, machine):
    source = """class Echo { public static void main(String[] args) throws Exception {
        var listening = new java.net.ServerSocket(8080);
        while (true) try (var there = listening.accept()) {
            there.getInputStream().read();
            there.getOutputStream().write("java".getBytes());
        }
    } }"""
    async with node(data_dir, extra=(JavaDriver,)) as (server, _):
        templates = (Template(destination="local/Echo.java", data=source),)
        config = {"class": "local/Echo.java"}
        job = bridged(make_task("t", driver="java", config=config, templates=templates))
        resources = replace(
            ports(job, port("http", 20001, 8080)), tasks={"t": AllocatedTask(cpu_shares=1000, memory_mb=512)}
        )
        await server.status(server.place(job, allocated_resources=resources), "running")
        await answers("java", HERE, 20001, at=machine)


async def test_a_podman_task_joins_the_network_too(data_dir, machine, podman_engine):
    from plugins.podman_driver.driver import PodmanDriver

    settings = {"plugin_config": {"podman": {"socket_path": podman_engine.endpoint}}}
    async with node(data_dir, extra=(PodmanDriver,), **settings) as (server, _):
        text = "hostname; tail -n 1 /etc/hosts; exec nc -ll -p 8080 -e echo podman"
        config = {"image": BUSYBOX, "command": "sh", "args": ["-c", text], "extra_hosts": ["a:10.0.0.1"]}
        task = make_task("t", driver="podman", config=config, kill_timeout_ns=SECOND // 20)
        job = make_job(task, networks=(Network(mode="bridge", hostname="h"),))
        alloc = server.place(job, allocated_resources=ports(job, port("http", 20001, 8080)))
        await server.status(alloc, "running")
        await answers("podman", HERE, 20001, at=machine)
        assert await wait_for_output(data_dir, alloc, "t", " a\n") == "h\n10.0.0.1 a\n"


async def test_services_and_checks_use_the_address_of_the_allocation_where_they_ask_for_it(data_dir):
    check = Check(name="c", type="tcp", address_mode="alloc", interval_ns=SECOND // 20, timeout_ns=SECOND)
    services = (
        Service(name="inside", port_label="http", address_mode="alloc", checks=(check,)),
        Service(name="outside", port_label="http", checks=(replace(check, address_mode=""),)),
    )
    async with node(data_dir) as (server, _):
        # the node has no port 8080, so this check passes only at the task's own address
        inner = replace(check, address_mode="driver", port_label="8080")
        own = Service(name="own", port_label="http", address_mode="driver", checks=(inner,))
        job = bridged(echo(services=(own,)), services=services)
        alloc = server.place(job, allocated_resources=ports(job, port("http", 20001, 8080)))
        await until(
            lambda: sum(each.status == Health.PASSING for each in server.services.get(alloc, ())) == 3
        )
        found = {each.service_name: (each.address, each.port) for each in server.services[alloc]}
        assert found == {
            "inside": ("172.26.64.2", 8080),
            "outside": (HERE, 20001),
            "own": ("172.26.64.2", 8080),
        }


async def test_a_restarted_agent_finds_address_and_port_again_and_puts_back_flushed_rules(data_dir, machine):
    server = Server()
    agent = make_agent(data_dir, server, raw_exec=True)
    await agent.start()
    job = bridged(echo())
    alloc = server.place(job, allocated_resources=ports(job, port("http", 20001, 8080)))
    await server.status(alloc, "running")
    await answers("hello", HERE, 20001, at=machine)
    await agent.stop(kill_tasks=False)
    assert ask(HERE, 20001, at=machine) == "hello"
    run("nft", "flush", "ruleset")
    assert ask(HERE, 20001, at=machine) == "ConnectionRefusedError"
    async with node(data_dir, server=server) as (_, again):
        await until(lambda: again.runners[alloc].placed.network)
        assert ask(HERE, 20001, at=machine) == "hello"
        assert again.runners[alloc].placed.network.address == "172.26.64.2"
        assert server.allocs[alloc].task_states["web"].restarts == 0


async def test_rules_and_a_bridge_that_another_program_removes_come_back(data_dir, machine, monkeypatch):
    monkeypatch.setattr(networks, "_REPAIR_S", 0.05)
    async with node(data_dir) as (server, _):
        job = bridged(echo())
        alloc = server.place(job, allocated_resources=ports(job, port("http", 20001, 8080)))
        await server.status(alloc, "running")
        await answers("hello", HERE, 20001, at=machine)
        run("nft", "flush", "ruleset")
        await answers("hello", HERE, 20001, at=machine)
        run("ip", "link", "delete", "encamp")
        await answers("hello", HERE, 20001, at=machine)
        run("ip", "address", "flush", "dev", "encamp")
        await answers("hello", HERE, 20001, at=machine)
        saved = data_dir / "nftables.conf"
        saved.write_text(
            "flush ruleset\n" + run("nft", "list", "table", "ip", "encamp-nat").replace("20001", "20002")
        )
        run("nft", "-f", str(saved))
        await answers("hello", HERE, 20001, at=machine)
        assert ask(HERE, 20002, at=machine) == "ConnectionRefusedError"


async def test_a_task_does_not_start_in_the_network_of_the_node_when_its_own_is_gone(data_dir):
    async with node(data_dir) as (server, agent):
        job = bridged(script("t", "exec sleep 60"), restart_policy=RestartPolicy(attempts=0, mode="fail"))
        alloc = server.place(job)
        await server.status(alloc, "running")
        run("ip", "netns", "delete", Path(agent.runners[alloc].placed.network.namespace).name)
        agent.runners[alloc].restart("t", all_tasks=False, reason="test")
        await server.status(alloc, "failed")
        told = [event.display_message for event in server.allocs[alloc].task_states["t"].events]
        assert any("cannot join the network" in each for each in told), told


async def test_a_network_is_removed_although_its_interface_disappears_meanwhile(data_dir, monkeypatch):
    real_ip = programs.ip
    vanished = []

    def ip(lines, **options):
        if not vanished and (found := re.search(r"link set dev (\S+) group", " ".join(lines))):
            vanished.append(found[1])
            real_ip([f"link delete dev {found[1]}"])
        real_ip(lines, **options)

    async with node(data_dir) as (server, agent):
        alloc = server.place(bridged(script("t", "exec sleep 60")))
        await server.status(alloc, "running")
        namespace = Path(agent.runners[alloc].placed.network.namespace)
        monkeypatch.setattr(programs, "ip", ip)
        server.stop(alloc)
        await until(lambda: not namespace.exists())
    assert vanished


async def test_with_a_range_of_ipv6_allocations_have_such_an_address_and_ports_answer_there(
    data_dir, machine
):
    run("ip", "address", "add", "fd98::1/64", "dev", "cable0", "nodad")
    run("nsenter", f"--net={machine}", "ip", "address", "add", "fd98::2/64", "dev", "eth0", "nodad")
    check = Check(
        name="c", type="tcp", address_mode="alloc_ipv6", interval_ns=SECOND // 20, timeout_ns=SECOND
    )
    service = Service(name="six", port_label="http", address_mode="alloc_ipv6", checks=(check,))
    async with node(data_dir, bridge_network_subnet_ipv6="fd00:a1::/80") as (server, _):
        job = bridged(
            script("t", "exec busybox nc -ll -p 8080 -e sh -c 'head -c 1 >&2; echo six'"), services=(service,)
        )
        alloc = server.place(job, allocated_resources=ports(job, port("http", 20001, 8080)))
        for address in ("fd98::1", HERE):
            await answers("six", address, 20001, at=machine)
            await answers("six", address, 20001)
        await until(lambda: [each.status for each in server.services.get(alloc, ())] == [Health.PASSING])
        assert (
            server.services[alloc][0].address
            == server.reports[-1].network_status.address_ipv6
            == "fd00:a1::2"
        )


async def test_a_service_at_an_ipv6_address_that_does_not_exist_fails_with_advice(data_dir):
    async with node(data_dir) as (server, _):
        alloc = server.place(bridged(echo(), services=(Service(name="six", address_mode="alloc_ipv6"),)))
        assert "set bridge_network_subnet_ipv6" in (await server.status(alloc, "failed")).client_description


@pytest.mark.docker
@pytest.mark.runc
async def test_mode_none_leaves_only_the_loopback_interface_and_dns_needs_no_bridge(data_dir, docker_engine):
    text = "grep -c : /proc/net/dev; grep nameserver /etc/resolv.conf; echo end; exec sleep 60"
    network = Network(mode="none", dns=DNSConfig(servers=("10.1.1.1",)))
    async with node(data_dir, extra=isolated(), **containers(docker_engine)) as (server, _):
        alloc = server.place(
            make_job(*(script(each, text, each) for each in ("exec", "docker")), networks=(network,))
        )
        for task in ("exec", "docker"):
            assert await wait_for_output(data_dir, alloc, task) == "1\nnameserver 10.1.1.1\nend\n"
        plain = await server.status(server.place(make_job(echo(), networks=(network,))), "failed")
        assert "has no network mode 'none'" in str(plain.task_states["web"].events)


async def test_a_mapped_port_leaves_other_loopback_addresses_to_the_machine(data_dir):
    async with node(data_dir) as (server, _):
        job = bridged(echo())
        server.place(job, allocated_resources=ports(job, port("dns", 53, 8080)))
        for address in ("127.0.0.1", "127.0.1.1", HERE):
            await answers("hello", address, 53)
        assert ask("127.0.0.53", 53) == ask("127.0.0.53", 53, "udp") == "ConnectionRefusedError"


async def test_a_firewall_that_ends_with_a_reject_lets_mapped_ports_through(data_dir, machine):
    run("iptables", "-A", "FORWARD", "-j", "REJECT")
    async with node(data_dir) as (server, _):
        job = bridged(echo())
        server.place(job, allocated_resources=ports(job, port("http", 20001, 8080)))
        await answers("hello", HERE, 20001, at=machine)
    run("nft", "flush", "ruleset")


async def test_the_rule_of_the_manual_closes_the_addresses_of_allocations_to_other_machines(
    data_dir, machine
):
    page = (ROOT / "docs/manual/networks.md").read_text()
    run("nsenter", f"--net={machine}", "ip", "route", "add", "172.26.64.0/20", "via", HERE)
    async with node(data_dir) as (server, _):
        job = bridged(echo())
        server.place(job, allocated_resources=ports(job, port("http", 20001, 8080)))
        await answers("hello", "172.26.64.2", 8080, at=machine)
        for line in re.findall(r"^    (nft add .* private.*)$", page, re.MULTILINE):
            run(*shlex.split(line))
        assert ask("172.26.64.2", 8080, timeout_s=0.5, at=machine) == "TimeoutError"
        assert ask(HERE, 20001, at=machine) == ask("172.26.64.2", 8080) == "hello"
    run("nft", "flush", "ruleset")


@pytest.mark.docker
async def test_a_container_without_root_listens_on_a_low_port_and_pings(data_dir, docker_engine):
    text = "httpd -p 80 && cat /proc/sys/net/ipv4/ping_group_range; echo end; exec sleep 60"
    task = replace(script("t", text, driver="docker"), user="65534")
    async with node(data_dir, extra=isolated()[:1], **containers(docker_engine)) as (server, _):
        alloc = server.place(bridged(task))
        assert (await wait_for_output(data_dir, alloc, "t")).split() == ["0", "2147483647", "end"]

"""The private network between real agents, each on a machine of its own."""

import errno
import json
import signal
import socket
import subprocess
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil
import pytest

from tests.support.harness import wait_for
from tests.support.private_network import (
    PORT,
    ask,
    bridge_name,
    found_cluster,
    gets_through,
    group,
    instances,
    namespace_of,
    needs_wireguard,
    pairs,
    prepared_machines,
    router,
    run_job,
    socket_in,
)

pytestmark = [pytest.mark.root, needs_wireguard, pytest.mark.timeout(400)]
TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM


def segment(name, alias=""):
    return f'segment "{name}" {{\n aliases = {[alias] if alias else []}\n }}'.replace("'", '"')


@pytest.fixture
def machines(tmp_path_factory):
    with prepared_machines(tmp_path_factory.mktemp("m"), 3) as made:
        yield made


@pytest.fixture
def connected(machines):
    found_cluster(*machines)
    machines[0].as_root("cluster", "network", "enable")
    return machines


@contextmanager
def suspended(*machines):
    agents = [machine.agent() for machine in machines]
    for agent in agents:
        agent.suspend()
    try:
        yield
    finally:
        for agent in agents:
            agent.resume()


def in_router(machine, *words):
    return subprocess.check_output(["nsenter", f"--net=/run/netns/{router(machine)}", *words], text=True)


def peers_of(machine):
    return in_router(machine, "wg", "show", f"wg-{bridge_name(machine)}", "peers").split()


def wireguard_go(machine):
    wanted = ["wireguard-go", f"wg-{bridge_name(machine)}"]
    running = psutil.process_iter(["cmdline"])
    return [
        process
        for process in running
        if [Path(word).name for word in process.info["cmdline"] or ()] == wanted
    ]


def test_it_is_turned_on_in_a_running_cluster_keeps_segments_apart_and_is_turned_off(machines):
    first, second, third = machines
    found_cluster(first, second)
    old = run_job(first, "old", group("plain", second, mode="bridge"))["plain"]

    def refusal(*options):
        said = first.as_root("cluster", "network", "enable", *options, code=1)
        assert not Path("/run/netns", router(first)).exists() and "nothing was changed" in said
        return said

    assert "-subnet" in refusal("-subnet", "10.46.0.0/16")
    second.shell("ip", "route", "add", "10.83.7.0/24", "dev", "eth0")
    assert "m2: the subnet 10.83.0.0/16 overlaps 10.83.7.0/24" in refusal()
    second.shell("ip", "route", "delete", "10.83.7.0/24")
    with socket_in(namespace_of(second), UDP) as other_program:
        other_program.bind(("", 4651))
        assert "m2: another program uses UDP port 4651" in refusal()
    assert "4651" in first.as_root("cluster", "network", "enable")
    third.set_up("join", first.token())

    check = f'service {{\n name = "db"\n port = "{PORT}"\n address_mode = "alloc"\n check {{\n type = "tcp"\n'
    check += 'address_mode = "alloc"\n interval = "1s"\n timeout = "1s"\n }\n }'
    groups = group("db", second, segment("back", "db"), more=check), group("near", second, segment("back"))
    front = group("web", third, segment("back", "web") + f'\nport "p" {{\n static = 8080\n to = {PORT}\n }}')
    shop = run_job(first, "shop", *groups, front, group("other", third, segment("front")))
    db, web = shop["db"], shop["web"]
    first.as_root("namespace", "apply", "team")
    rivals = group("far", third, segment("back", "db")), group("near", second, segment("back"))
    team = run_job(first, "shop", *rivals, namespace="team")

    assert web.resolve("db") == shop["near"].resolve("db") == [db.address]
    assert web.names_of(db.address) == ["db."]
    assert team["near"].resolve("db") == [team["far"].address] and not shop["other"].resolve("db")
    assert web.reaches(db, size=1 << 20) and db.reaches(web) and shop["near"].reaches(db)
    for kind in (TCP, UDP):
        assert ask(namespace_of(first), third.ip, kind, port=8080, wait_s=5) == web.id
    strangers = [instance.namespace for instance in (*team.values(), shop["other"], old)]
    strangers += [namespace_of(first), namespace_of(second)]
    places = db.address, db.bridge_address, second.ip

    def assert_walls():
        assert gets_through(web.namespace, db)
        assert [stranger for stranger in strangers if gets_through(stranger, db, *places)] == []

    assert_walls()
    with suspended(*machines):
        for machine in machines:
            machine.shell("nft", "flush", "ruleset")
        assert_walls()
        in_router(second, "nft", "flush", "ruleset")
        assert not any(gets_through(source, db) for source in (web.namespace, team["near"].namespace))
    wait_for("the repair", lambda: web.reaches(db))

    with socket_in(namespace_of(second), TCP) as program:
        program.bind(("", 9000))
        program.listen()
        (node_address,) = (
            address for address in second.shell("hostname", "-I").split() if address.startswith("10.83.")
        )
        for source in (namespace_of(third), web.namespace, Path("/run/netns", router(third))):
            ask(source, node_address, TCP, port=9000)
        program.setblocking(False)
        pytest.raises(BlockingIOError, program.accept)

    assert "shop@team" in first.as_root("cluster", "network", "disable", code=1)
    for namespace in ("default", "team"):
        first.as_root("job", "stop", "-namespace", namespace, "shop")
    wait_for("the end", lambda: "is off" in first.as_root("cluster", "network", "disable", code=None))
    for machine in machines:
        wait_for("nothing to be left", lambda: not (machine.dir / "data/client/private-network").exists())  # noqa: B023
        assert not wireguard_go(machine) and "10.83." not in machine.shell("ip", "route")
        assert "wireguard-go" not in [child.name() for child in machine.agent().children()]
    assert instances(first, "old")["plain"] == old


def test_it_returns_without_servers_after_a_boot_and_drops_a_revoked_node(connected):
    first, second, third = connected
    shop = run_job(first, "shop", group("db", second, 'aliases = ["db"]'), group("web", third))
    db, web = shop["db"], shop["web"]

    (tunnel,) = wireguard_go(second)
    tunnel.kill()
    wait_for("another tunnel", lambda: wireguard_go(second) not in ([], [tunnel]) and web.reaches(db))

    def assert_traffic():
        assert web.resolve("db") == [db.address] and web.reaches(db)

    def lose_router():
        assert_traffic()
        subprocess.run(["ip", "netns", "delete", router(third)], check=True)
        wait_for("its tunnel to end", lambda: not wireguard_go(third))

    with suspended(first):
        third.restart_agent(lose_router)
        wait_for("the network", lambda: web.reaches(db))
        assert_traffic()

    assert len(peers_of(second)) == 2
    with suspended(third):
        (key,) = (
            line.split()[0]
            for line in first.as_root("operator", "keys", "list").splitlines()
            if " m3 " in line
        )
        first.as_root("operator", "keys", "revoke", key)
        wait_for("it to be dropped", lambda: len(peers_of(second)) == 1)
        assert not gets_through(web.namespace, db)


def test_a_client_that_has_resolved_a_name_once_follows_it_to_other_nodes(connected):
    first, second, third = connected
    proxy = group("proxy", third)
    shop = run_job(first, "shop", group("api", second, 'aliases = ["api"]'), proxy)
    client = shop["proxy"].namespace
    (address,) = shop["proxy"].resolve("api")
    with socket_in(client, UDP) as lasting:
        lasting.connect((address, PORT))
        lasting.settimeout(0.5)

        def over_the_same_socket():
            with suppress(OSError):
                lasting.send(b"?")
                return lasting.recv(100).decode()

        for machine in (second, first, third):
            api = run_job(first, "shop", group("api", machine, 'aliases = ["api"]'), proxy)["api"]
            wait_for("the replacement", lambda: ask(client, address, TCP) == over_the_same_socket() == api.id)  # noqa: B023
    stranger = run_job(first, "other", group("g", third, segment("other")))["g"]
    assert not gets_through(stranger.namespace, api, address)

    run_job(first, "shop", proxy)

    def is_refused():
        with socket_in(client, TCP) as connection:
            connection.settimeout(0.3)
            return connection.connect_ex((address, PORT)) == errno.ECONNREFUSED

    wait_for("a refusal", is_refused)


@pytest.mark.long
def test_a_connection_to_an_instance_that_is_lost_with_its_machine_is_reset(connected):
    first, second, third = connected
    proxy = group("proxy", first)
    shop = run_job(first, "shop", group("api", second, 'aliases = ["api"]'), proxy)
    (address,) = shop["proxy"].resolve("api")
    with socket_in(shop["proxy"].namespace, TCP) as connection:
        connection.settimeout(60)
        connection.connect((address, PORT))
        with suspended(second):
            wireguard_go(second)[0].kill()
            run_job(first, "shop", group("api", third, 'aliases = ["api"]'), proxy)
            with pytest.raises(ConnectionResetError):
                connection.send(b"?")
                connection.recv(100)


@pytest.mark.long
@pytest.mark.long
def test_new_allocations_avoid_a_node_whose_port_is_closed(connected):
    first, _, third = connected
    third.shell("iptables", "-I", "INPUT", "-p", "udp", "--dport", "4651", "-j", "DROP")
    job = 'job "shop" {\ngroup "web" {\ncount = 3\nnetwork { mode = "private" }\n'
    job += 'task "t" {\ndriver = "exec"\nconfig {\ncommand = "/bin/sleep"\nargs = ["1000"]\n}\n}\n}\n}'

    def plan():
        said = first.as_root("job", "plan", "-", stdin=job, code=None)
        return (
            said
            if "do not reach each other" in said and "m3" not in said.partition("Placement:")[2][:200]
            else ""
        )

    wait_for("a plan without the node", plan, 60)
    first.as_root("job", "run", "-detach", "-", stdin=job)

    def node_names():
        allocs = json.loads(first.as_root("job", "allocs", "-json", "shop"))
        return len(allocs) == 3 and {alloc["NodeName"] for alloc in allocs}

    assert wait_for("the placement", node_names) == {"m1", "m2"}


def test_a_tunnel_that_hangs_is_replaced(connected):
    first, second, third = connected
    shop = run_job(first, "shop", group("db", second), group("web", third))
    (tunnel,) = wireguard_go(second)
    tunnel.send_signal(signal.SIGSTOP)
    wait_for("another tunnel", lambda: shop["web"].reaches(shop["db"]), 60)
    assert tunnel not in wireguard_go(second)


@pytest.mark.long
def test_a_job_changes_its_mode_and_its_old_allocations_reach_the_new(connected):
    first, second, third = connected
    web_group = group("web", second, segment("back", "web"), mode="bridge")
    web = run_job(first, "shop", group("db", second, segment("back", "db"), mode="bridge"), web_group)["web"]
    # the old one stays, because its replacement fits nowhere
    stuck = group("web", first, segment("back", "web"), more="update {\n canary = 1\n}").replace(
        '"m1"', '"none"'
    )
    text = f'job "shop" {{\n{group("db", third, segment("back", "db"))}{stuck}\n}}'
    first.as_root("job", "run", "-detach", "-", stdin=text)
    db = wait_for(
        "the new one", lambda: (new := instances(first, "shop").get("db")) and "10.83." in new.address and new
    )
    wait_for("its name", lambda: web.resolve("db") == [db.address])
    assert web.reaches(db)
    (guest_address,) = db.resolve("web")
    assert ask(db.namespace, guest_address, TCP, wait_s=5) == web.id


@pytest.mark.long
def test_the_mesh_reaches_a_node_behind_nat_across_a_narrow_path(machines):
    first, gateway, home = machines
    home_address = "192.168.46.3"
    gateway.shell("ip", "address", "add", "192.168.46.1/24", "dev", "eth0")
    gateway.shell(
        "sysctl",
        "net.ipv4.ip_forward=1",
        *(f"net.ipv4.conf.{name}.send_redirects=0" for name in ("all", "eth0")),
    )
    gateway.shell(
        "iptables", "-t", "nat", "-A", "POSTROUTING", "-s", home_address, "-j", "SNAT", "--to", gateway.ip
    )
    gateway.shell("iptables", "-A", "FORWARD", "-p", "udp", "-m", "length", "--length", "1381:", "-j", "DROP")
    home.shell("ip", "address", "flush", "dev", "eth0")
    home.shell("ip", "address", "add", f"{home_address}/24", "dev", "eth0")
    home.shell("ip", "route", "replace", "default", "via", "192.168.46.1")
    first.shell("ip", "route", "add", "unreachable", "192.168.46.0/24")
    found_cluster(first, home)
    first.as_root("cluster", "network", "enable")
    # 60 bytes are WireGuard's, which pads to multiples of 16
    assert {pair["MTU"] for pair in pairs(first).values()} == {1312}

    api = f'service {{\n name = "api"\n port = "{PORT}"\n connect {{\n sidecar_service {{}}\n }}\n }}'
    upstream = 'upstreams {\n destination_name = "api"\n local_bind_port = 9000\n }'
    sidecar = f"sidecar_service {{\n proxy {{\n{upstream}\n }}\n }}"
    client = f'service {{\n name = "client"\n connect {{\n{sidecar}\n }}\n }}'
    first.as_root("intention", "create", "client", "api")
    groups = (
        group("api", home, mode="bridge", more=api),
        group("private", home),
        group("client", first, more=client),
    )
    shop = run_job(first, "shop", *groups)
    source = shop["client"].namespace
    wait_for(
        "the mesh",
        lambda: ask(source, "127.0.0.1", TCP, port=9000, size=1 << 22, wait_s=10) == shop["api"].id,
    )
    assert shop["client"].reaches(shop["private"], size=1 << 20)


@pytest.mark.long
def test_a_node_joins_from_outside_the_network_of_its_servers(machines):
    first, outside, _ = machines
    private, public = "192.168.47.1", first.ip
    first.shell("ip", "link", "add", "lan", "up", "type", "bridge")
    first.shell("ip", "address", "add", f"{private}/24", "dev", "lan")
    outside.shell("ip", "route", "add", "unreachable", "192.168.47.0/24")
    first.set_up("init", "-advertise", private)
    assert "cluster token -via" in outside.set_up("join", first.token(), code=1)
    settings = (
        f'addresses {{\n rpc = "0.0.0.0"\n}}\nadvertise {{\n rpc = "{private}"\n raft = "{private}"\n}}\n'
    )
    first.restart_agent(lambda: (first.dir / "config/local.hcl").write_text(settings))
    wait_for("the server", lambda: "1 of 1 voter" in first.status())
    outside.set_up("join", first.token("-via", public))
    first.as_root("cluster", "network", "enable")
    shop = run_job(first, "shop", group("db", first), group("web", outside))
    assert shop["web"].reaches(shop["db"])

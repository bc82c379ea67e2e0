"""Servers whose machines get other addresses find their cluster again, with the configuration that they have."""

from pathlib import Path

import pytest

from contrib.cluster.local import LocalCluster
from tests.support.harness import wait_for
from tests.support.loopback import logs
from tests.support.machines import network

pytestmark = [pytest.mark.root]


def test_a_server_with_another_address_finds_its_cluster_again(tmp_path: Path) -> None:
    cluster = LocalCluster(tmp_path, nodes=0, subnet="10.77.3")
    servers = cluster.servers
    first = f'"{servers["server1"].address}:4647"'

    def addresses() -> dict[str, str]:
        found = cluster.read("server", "members", "-json") or []
        return {each["Name"]: each["Address"].partition(":")[0] for each in found if each["Healthy"]}

    with network(*(server.address for server in servers.values())) as net:
        for server in servers.values():
            server.prefix = net.at(server.address)
        cluster.write()
        for server in servers.values():
            file = server.place / "agent.hcl"
            lines = (
                file.read_text()
                .replace(f'bind_addr = "{server.address}"', 'bind_addr = "0.0.0.0"')
                .splitlines()
            )
            others = first if server.name != "server1" else f'"{servers["server2"].address}:4647"'
            file.write_text(
                "\n".join(f"retry_join = [{others}]" if "retry_join" in line else line for line in lines)
            )
        try:
            for server in servers.values():
                server.start()
            wait_for("a cluster of three", lambda: len(addresses()) == 3, 60, lambda: logs(cluster))
            # one after the other: what the configurations name is gone at the end
            for number, server in enumerate(servers.values(), 11):
                server.stop()
                assert server.process is not None
                server.process.wait(30)
                net.move(server.address, f"10.77.3.{number}")
                server.address = f"10.77.3.{number}"
                server.start()
                wait_for(
                    f"{server.name} at its new address",
                    lambda server=server: (
                        addresses().get(server.name) == server.address and len(addresses()) == 3
                    ),
                    60,
                    lambda: logs(cluster),
                )
        finally:
            cluster.stop()

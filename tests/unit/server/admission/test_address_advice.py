"""The warning about a service at an address that Docker closes."""

import pytest
from msgspec.structs import replace

from daemon.model.networking.service import Service
from daemon.model.node import Node
from daemon.server.admission.address_advice import address_warnings
from tests.support.nodekit import make_job, make_task

CLOSED = {"unique.driver.docker.closed_networks": "bridge,shop"}
NODES = [
    Node(id="1", name="new", attributes=CLOSED),
    Node(id="2", name="old"),
    Node(id="3", name="elsewhere", attributes=CLOSED, node_pool="other"),
]


@pytest.mark.parametrize(
    ("driver", "network", "address_mode", "is_warned"),
    [
        ("docker", "", "driver", True),
        ("docker", "shop", "driver", True),
        ("docker", "lan", "driver", False),
        ("docker", "", "auto", False),
        ("podman", "", "driver", False),
    ],
)
def test_it_names_the_nodes_of_the_pool_that_close_the_tasks_network(
    driver, network, address_mode, is_warned
):
    task = make_task("web", driver=driver, config={"network_mode": network})
    job = make_job(replace(task, services=(Service(name="web", address_mode=address_mode),)))
    warnings = list(address_warnings(job, NODES))
    assert ["on new, Docker" in warning for warning in warnings] == [True] * is_warned

"""Each situation in which a job is not placed, with the sentence that a person gets."""

from typing import Any

import pytest

from daemon.model.enums import Eligibility, EvalStatus, NodeStatus
from daemon.model.job import Job, TaskGroup, VolumeRequest
from daemon.model.node import DrainStrategy, DriverInfo, HostVolume, Node, NodeReserved
from daemon.model.policies import Constraint, EphemeralDisk
from daemon.model.resources import Network, Port
from daemon.scheduler.explain.explain import explain_metric
from tests.support.fleetkit import (
    MiniWorld,
    make_group,
    make_job,
    make_node,
    make_task,
)


def words(nodes: list[Node], job: Job, *, before: Job | None = None) -> str:
    world = MiniWorld(nodes)
    if before is not None:
        world.run(before)
        kept = dict(world.allocs)
        world.allocs.clear()
        attempt = world.run(job)
        world.allocs.update(kept)
    else:
        attempt = world.run(job)
    blocked = next((e for e in attempt.new_evals if e.status == EvalStatus.BLOCKED), None)
    assert blocked is not None, "it was placed"
    [metric] = blocked.failed_tg_allocs.values()
    return "\n".join([f"{metric.coalesced_failures + 1} unplaced", *explain_metric(job, metric)])


def hungry(**facts: Any) -> TaskGroup:
    return make_group("web", 1, **facts)


def with_driver(info: DriverInfo) -> dict[str, Any]:
    return {"drivers": {"docker": info}}


docker = make_group("web", tasks=(make_task(driver="docker"),))
arm = Constraint(l_target="${attr.cpu.arch}", r_target="arm64")
static_web = Network(reserved_ports=(Port(label="http", value=8080),))
two_dynamic = Network(dynamic_ports=(Port(label="a"), Port(label="b")))
writer = hungry(volumes={"data": VolumeRequest(name="data", source="disk1")})

kernel = Constraint(l_target="${attr.kernel.version}", operand="version", r_target=">= 3.0")

SITUATIONS: list[tuple[str, list[Node], Job, list[str]]] = [
    (
        "a kernel whose version looks like one before its release",
        [make_node("a", attributes={"kernel.version": "6.1.0-18-amd64"})],
        make_job(make_group("web", constraints=(kernel,))),
        [
            'is "6.1.0-18-amd64", which "version" treats as a pre-release',
            'operator = "semver"',
        ],
    ),
    ("no nodes", [], make_job(), ["no node has joined the cluster", "start a node"]),
    (
        "wrong datacenter",
        [make_node("a", datacenter="dc2")],
        make_job(datacenters=("dc1", "eu-*")),
        [
            'no node is in a datacenter matching "dc1", "eu-*" (the node pool has 1)',
            'change datacenters to include "dc2"',
        ],
    ),
    (
        "wrong pool",
        [make_node("a", node_pool="gpu")],
        make_job(),
        ['node pool "default" has no nodes (the cluster has 1)', 'change node_pool from "default" to "gpu"'],
    ),
    (
        "constraint",
        [make_node("a", attributes={"cpu.arch": "amd64"}), make_node("b")],
        make_job(constraints=(arm,)),
        [
            "2 nodes excluded: ${attr.cpu.arch} = arm64",
            '${attr.cpu.arch} is "amd64"',
            "drop or relax the constraint",
        ],
    ),
    (
        "missing driver",
        [make_node("a")],
        make_job(docker),
        [
            "1 node excluded: missing driver docker",
            "driver docker is missing",
            "add a node with driver docker",
        ],
    ),
    (
        "unhealthy driver",
        [make_node("a", **with_driver(DriverInfo(detected=True, healthy=False)))],
        make_job(docker),
        ["driver docker unhealthy", 'repair driver docker on node "a"'],
    ),
    (
        "cpu",
        [make_node("a", cpu=1000)],
        make_job(hungry(cpu=3000)),
        [
            "not enough free CPU",
            "cpu: 1000 MHz free of 1000, 3000 needed",
            "from 3000 MHz to at most 1000 MHz",
        ],
    ),
    (
        "memory",
        [make_node("a", memory=2048), make_node("b", memory=1024)],
        make_job(hungry(memory=4096)),
        [
            "2 nodes exhausted: not enough free memory",
            'node "a": memory: 2048 MB free of 2048, 4096 needed',
            'lower memory of group "web" from 4096 MB to at most 2048 MB (free on node "a")',
        ],
    ),
    (
        "disk",
        [make_node("a", disk=50)],
        make_job(hungry(ephemeral_disk=EphemeralDisk(size_mb=500))),
        ["not enough free disk", "disk: 50 MB free of 50, 500 needed", "lower disk"],
    ),
    (
        "raise the allocation limit",
        [make_node("a", node_max_allocs=1)],
        make_job(make_group("web", 2)),
        ["the node's allocation limit is reached", "1 unplaced"],
    ),
    (
        "static port kept back",
        [make_node("a", reserved=NodeReserved(ports=(8080,)))],
        make_job(hungry(networks=(static_web,))),
        ["port 8080 in use", 'free port 8080 on node "a"'],
    ),
    (
        "static port twice",
        [make_node("a")],
        make_job(make_group("web", 2, networks=(static_web,))),
        ["1 unplaced", "port 8080 in use"],
    ),
    (
        "dynamic ports exhausted",
        [make_node("a", port_range=(20000, 20000))],
        make_job(hungry(networks=(two_dynamic,))),
        ["too few free dynamic ports", "dynamic ports: 1 free, 2 needed", "widen the dynamic port range"],
    ),
    (
        "distinct_hosts",
        [make_node("a"), make_node("b")],
        make_job(make_group("web", 3), constraints=(Constraint(operand="distinct_hosts"),)),
        ["1 unplaced", "excluded: distinct_hosts", "add a node, lower the count"],
    ),
    (
        "distinct_property",
        [make_node("a", meta={"rack": "r1"}), make_node("b", meta={"rack": "r1"})],
        make_job(
            make_group("web", 2),
            constraints=(Constraint(operand="distinct_property", l_target="${meta.rack}"),),
        ),
        ["1 unplaced", "distinct_property: ${meta.rack}"],
    ),
    (
        "host volume missing",
        [make_node("a")],
        make_job(writer),
        ['missing host volume "disk1"', 'add host volume "disk1" on node "a"'],
    ),
    (
        "host volume read-only",
        [make_node("a", host_volumes={"disk1": HostVolume(name="disk1", path="/srv", read_only=True)})],
        make_job(writer),
        ['host volume "disk1" is read-only', "request host volume"],
    ),
    (
        "nodes take no work",
        [
            make_node("a", status=NodeStatus.DOWN),
            make_node("b", scheduling_eligibility=Eligibility.INELIGIBLE),
            make_node("c", drain_strategy=DrainStrategy()),
        ],
        make_job(),
        [
            "3 of 3 nodes in the job's datacenters cannot accept new allocations: 1 down, 1 draining, 1 ineligible",
            'make node "b" eligible; that would make 1 node feasible',
        ],
    ),
    (
        "network mode",
        [make_node("a")],
        make_job(hungry(networks=(Network(mode="bridge"),))),
        ['network mode "bridge" missing', 'enable network mode "bridge"'],
    ),
    (
        "network mode that a node cannot have",
        [make_node("a", attributes={"network.bridge.problem": "nft is not installed"})],
        make_job(hungry(networks=(Network(mode="bridge"),))),
        ["nft is not installed"],
    ),
    (
        "no single change",
        [make_node("a", memory=100, datacenter="dc9")],
        make_job(datacenters=("dc1",)),
        ["no single change would make the allocation fit", 'the node is in datacenter "dc9"'],
    ),
]


@pytest.mark.parametrize(
    ("nodes", "job", "expected"), [s[1:] for s in SITUATIONS], ids=[s[0] for s in SITUATIONS]
)
def test_situation_is_explained(nodes: list[Node], job: Job, expected: list[str]) -> None:
    said = words(nodes, job)
    for text in expected:
        assert text in said, said


def test_room_held_by_other_work_is_said() -> None:
    other = make_job(make_group("big", 1, memory=6000), id="other", priority=10)
    said = words([make_node("a")], make_job(hungry(memory=4096)), before=other)
    assert "memory: 2192 MB free of 8192, 4096 needed" in said
    assert "or free 1904 MB there: running allocations are not preempted" in said


def test_groups_that_ask_alike_hear_what_each_would_hear_alone():
    def large(name: str, count: int = 1) -> TaskGroup:
        return make_group(name, count, tasks=(make_task(cpu=9000),))

    small = make_group("small")

    def reasons(*asked: TaskGroup) -> dict[str, Any]:
        return MiniWorld([make_node("n")]).run(make_job(*asked)).evaluation.failed_tg_allocs

    together = reasons(large("a"), large("b"), small, large("c"), large("d", 2))
    assert set(together) == {"a", "b", "c", "d"}
    assert together["a"] == reasons(large("a"))["a"]
    assert together["b"] == reasons(large("b"))["b"]
    # less is free by now
    assert together["c"] == reasons(small, large("c"))["c"]
    assert together["d"] == reasons(small, large("d", 2))["d"]
    assert [together[name].coalesced_failures for name in "abcd"] == [0, 0, 0, 1]

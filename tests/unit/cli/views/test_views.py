"""What is shown: golden lines, and that they fit eighty columns."""

import pytest

from daemon.api.allocs import TaskUsage
from daemon.api.devices import DeviceFigure, DeviceUsage
from daemon.api.jobs import GroupWhy, JobPlanResponse, JobResponse, JobWhyResponse
from daemon.api.node_list import NodeStub
from daemon.api.nodes import HostStatsResponse, NodeResponse
from daemon.cli.terminal.text import render
from daemon.cli.views import allocs, devices, evals, jobs, nodes
from daemon.cli.views.metrics import score_lines
from daemon.cli.views.plan import changes, group_words, plan
from daemon.cli.views.why import why
from daemon.jobspec.diff import annotate, diff_jobs
from daemon.model.base import decode, encode
from daemon.model.enums import TaskStateName
from daemon.model.errors import InvalidInput
from daemon.model.monitoring.condition import Cause, Condition, Phase
from daemon.model.monitoring.last_words import last_words
from daemon.model.node import DeviceInstance, DriverInfo, Node, NodeDevice, NodeEvent, NodeResources
from daemon.model.resources import (
    AllocatedDevice,
    AllocatedPort,
    AllocatedResources,
    AllocatedShared,
    AllocatedTask,
)
from daemon.model.restart import read_batch_size
from daemon.model.scheduling.annotation import GroupAnnotation
from daemon.model.scheduling.metrics import AllocMetric, NodeScore
from daemon.model.summary import GroupSummary
from daemon.model.tasks import TaskEvent, TaskState
from tests.support.cli.records import (
    EVAL,
    NODE,
    NOW_NS,
    S,
    crashing,
    failed,
    make_alloc,
    make_eval,
    make_job,
    make_stub,
)


def fits(lines: list[str]) -> bool:
    return all(len(line) <= 80 for line in lines)


def test_job_list() -> None:
    stubs = [
        make_stub(),
        make_stub(id="nightly", type="batch", status="dead", stop=True),
        make_stub(parent_id="web"),
    ]
    lines = render(jobs.job_list(stubs, all_namespaces=False))
    assert lines == [
        "ID       Type     Priority  Status          Submit Date",
        "web      service  50        running         2026-01-02T03:04:05Z",
        "nightly  batch    50        dead (stopped)  2026-01-02T03:04:05Z",
    ]
    assert "Namespace" in render(jobs.job_list(stubs, all_namespaces=True))[0]
    assert render(jobs.job_list([], all_namespaces=False)) == ["No running jobs"]


def test_one_job() -> None:
    assert render(jobs.job_pairs(JobResponse(job=make_job()))) == [
        "ID          = web",
        "Name        = web",
        "Submit Date = 2026-01-02T03:04:05Z",
        "Type        = service",
        "Priority    = 50",
        "Datacenters = *",
        "Namespace   = default",
        "Node Pool   = default",
        "Version     = 0",
        "Status      = pending",
    ]
    summary = render(jobs.summary({"front": GroupSummary(running=2, failed=1)}))
    assert summary == [
        "Task Group  Queued  Starting  Running  Failed  Complete  Lost  Unknown",
        "front       0       0         2        1       0         0     0",
    ]


def test_allocation_table_fits_even_when_it_is_old() -> None:
    rows = [
        make_alloc(),
        failed(desired_status="stop", job_version=99, create_time_ns=NOW_NS - 35999 * S),
        make_alloc(client_status="complete", modify_time_ns=NOW_NS - 599 * S),
    ]
    lines = render(jobs.alloc_table(rows, NOW_NS))
    assert lines[:2] == [
        "ID        Node ID   Task Group  Version  Desired  Status    Created    Modified",
        "8a1f0000  3c9e0000  front       0        run      pending   1m5s ago   5s ago",
    ]
    assert fits(lines)
    assert NODE in render(jobs.alloc_table(rows, NOW_NS, verbose=True))[1]
    assert render(jobs.alloc_table([], NOW_NS)) == []
    assert "restarting" in render(jobs.alloc_table([crashing()], NOW_NS))[1]


def test_evaluations() -> None:
    lines = render(evals.eval_list([make_eval(), make_eval(status="blocked")]))
    assert lines == [
        "ID        Priority  Triggered By  Job ID  Status    Placement Failures",
        "5f3a0000  50        job-register  web     complete  false",
        "5f3a0000  50        job-register  web     blocked   N/A - In Progress",
    ]
    assert fits(lines)
    assert EVAL in render(evals.eval_pairs(make_eval()))[0]


def test_what_a_task_was_given_by_the_piece_is_shown() -> None:
    device = AllocatedDevice(vendor="nvidia", type="gpu", name="t4", device_ids=("0", "2"))
    task = AllocatedTask(cpu_shares=4000, memory_mb=64, reserved_cores=(1, 3), devices=(device,))
    given = AllocatedResources(tasks={"server": task}, shared=AllocatedShared(disk_mb=300))
    assert render(allocs.tasks(failed(allocated_resources=given), make_job()))[2:6] == [
        "Task Resources:",
        "CPU                   Memory  Disk",
        "4000 MHz (cores 1,3)  64 MiB  300 MiB",
        "Device nvidia/gpu/t4: 0, 2",
    ]


def test_devices_and_what_they_are_doing() -> None:
    group = NodeDevice(
        vendor="nvidia",
        type="gpu",
        name="t4",
        attributes={"memory": "15109 MiB"},
        instances=(
            DeviceInstance(id="0"),
            DeviceInstance(id="1", healthy=False, health_description="too hot"),
        ),
    )
    node = Node(id=NODE, node_resources=NodeResources(devices=(group,)))
    assert render(devices.devices(node)) == [
        "Device Group   ID  Health     Message",
        "nvidia/gpu/t4  0   healthy    <none>",
        "nvidia/gpu/t4  1   unhealthy  too hot",
    ]
    assert render(devices.attributes(node)) == ["nvidia/gpu/t4 memory = 15109 MiB"]
    assert (
        render(devices.devices(Node(id=NODE)))
        == render(devices.attributes(Node(id=NODE)))
        == render(devices.usage(()))
        == []
    )
    figures = {
        "Memory state": DeviceFigure(value=12, limit=15109, unit="MiB"),
        "Temperature": DeviceFigure(value=34.5, unit="C"),
        "ECC L1 errors": DeviceFigure(value=0),
    }
    used = DeviceUsage(
        vendor="nvidia",
        type="gpu",
        name="t4",
        id="0",
        pci_bus_id="0:65",
        figures=figures,
        summary="Memory state",
    )
    assert render(devices.usage([used])) == [
        "Device Group   ID  PCI Bus ID  Figure        Value",
        "nvidia/gpu/t4  0   0:65        Memory state  12/15109 MiB",
    ]
    assert len(render(devices.usage([used], verbose=True))) == 4
    given = AllocatedResources(tasks={"server": AllocatedTask(memory_mb=64)})
    lines = render(
        allocs.tasks(
            make_alloc(allocated_resources=given), make_job(), {"server": TaskUsage(devices=(used,))}
        )
    )
    assert "Device 0: ECC L1 errors 0, Memory state 12/15109 MiB, Temperature 34.5 C" in lines


def test_allocation_facts_and_tasks() -> None:
    given = AllocatedResources(
        tasks={"server": AllocatedTask(cpu_shares=500, memory_mb=256)},
        shared=AllocatedShared(
            disk_mb=300, ports=(AllocatedPort(label="http", value=21000, to=80, host_ip="127.0.0.1"),)
        ),
    )
    alloc = failed(allocated_resources=given, followup_eval_id=EVAL)
    facts = render(allocs.alloc_pairs(alloc, NOW_NS))
    assert "Client Status        = failed" not in facts and any("= failed" in line for line in facts)
    assert any(line.startswith("Reschedule Eval ID") for line in facts)
    assert render(allocs.addresses(alloc, make_job())) == [
        "Label  Dynamic  Address",
        "http   yes      127.0.0.1:21000 -> 80",
    ]
    assert render(allocs.tasks(alloc, make_job())) == [
        "",
        'Task "server" is "failed" (dead)',
        "Task Resources:",
        "CPU      Memory   Disk",
        "500 MHz  256 MiB  300 MiB",
        "",
        "Task Events:",
        "Started At     = 2026-01-02T03:04:04Z",
        "Finished At    = N/A",
        "Total Restarts = 0",
        "Last Restart   = N/A",
        "",
        "Recent Events:",
        "Time                  Type        Description",
        "2026-01-02T03:04:05Z  Terminated  Exit code 3; it had run for 1 s",
    ]


def test_last_words_name_the_cause_not_what_followed() -> None:
    events = (
        TaskEvent(type="Driver Failure", time_ns=NOW_NS, display_message="command not found: 'x'"),
        TaskEvent(
            type="Not Restarting", time_ns=NOW_NS + 1, display_message="it cannot help", fails_task=True
        ),
    )
    alloc = failed(task_states={"server": TaskState(state=TaskStateName.DEAD, failed=True, events=events)})
    assert last_words(alloc) == ["Task \"server\": Driver Failure: command not found: 'x'"]
    late = Condition(phase=Phase.FAILING, since_ns=1, cause=Cause.TIME_LIMIT)
    alloc = failed(task_states=alloc.task_states, condition=late, client_description="It ran too long")
    assert last_words(alloc) == ["It ran too long"]


def test_a_task_that_has_not_begun_is_shown_from_the_job() -> None:
    lines = render(allocs.tasks(make_alloc(), make_job()))
    assert 'Task "server" is "pending"' in lines
    assert "(none yet)" in lines


def test_nodes() -> None:
    stub = NodeStub(
        id=NODE, name="node-1", datacenter="dc1", node_class="", node_pool="default", status="ready"
    )
    lines = render(nodes.node_list([stub]))
    assert lines == [
        "ID        Node Pool  DC   Name    Class   Drain  Eligibility  Status",
        "3c9e0000  default    dc1  node-1  <none>  false  eligible     ready",
    ]
    node = Node(
        id=NODE,
        drivers={
            "docker": DriverInfo(health_description="no engine responds at /var/run/docker.sock"),
            "raw_exec": DriverInfo(detected=True, healthy=True),
        },
        node_resources=NodeResources(cpu_shares=4000, memory_mb=8000, disk_mb=90000),
        events=(NodeEvent(message="registered", subsystem="Cluster", timestamp_ns=NOW_NS),),
    )
    assert render(nodes.drivers(node)) == [
        "Driver    Detected  Healthy  Message",
        "docker    false     false    no engine responds at /var/run/docker.sock",
        "raw_exec  true      true     <none>",
    ]
    assert render(nodes.node_events(node))[1] == "2026-01-02T03:04:05Z  Cluster    registered"
    answer = NodeResponse(node=node, allocated_cpu=500, allocated_memory_mb=256, allocations=1)
    assert render(nodes.allocated(answer))[1] == "500/4000 MHz  256/8000 MiB  0/90000 MiB  1"
    usage = HostStatsResponse(
        cpu_percent=12.34, memory_total_bytes=8 << 30, memory_used_bytes=1 << 30, uptime_s=99
    )
    assert render(nodes.host_usage(usage))[1].startswith("12.3%  1.0 GiB/8.0 GiB")


def test_why() -> None:
    answer = JobWhyResponse(
        id="web",
        status="pending",
        headline="1 of 3 allocations is not placed",
        groups=(
            GroupWhy(
                group="front",
                desired=3,
                running=2,
                missing=1,
                lines=(
                    "memory: 2 of 2 nodes have less than 900 MB free",
                    "Suggestion: memory <= 100 MB",
                ),
            ),
        ),
        blocked_eval=EVAL,
    )
    assert render(why(answer)) == [
        'Job "web": 1 of 3 allocations is not placed',
        "",
        'Group "front": 2 of 3 running, 1 missing',
        "  memory: 2 of 2 nodes have less than 900 MB free",
        "  Suggestion: memory <= 100 MB",
        "",
        "Evaluation 5f3a0000 is blocked until capacity becomes available.",
    ]


def test_plan_shows_the_diff_as_it_came_over_the_wire() -> None:
    after = make_job(count=2)
    annotations = {"front": GroupAnnotation(place=1, ignore=1)}
    diff = annotate(diff_jobs(make_job(), after), make_job(), after, annotations)
    answer = JobPlanResponse(diff=diff, annotations=annotations, job_modify_index=7)
    lines = render(plan(decode(encode(answer), JobPlanResponse), "web.hcl"))
    assert lines[:4] == [
        '+/- Job: "web"',
        '+/- Task Group: "front" (1 create, 1 ignore)',
        '  +/- Count: "1" => "2" (forces create)',
        "",
    ]
    assert lines[4:] == [
        "Scheduler dry-run:",
        '- Task Group "front": 1 create, 1 ignore',
        "- All tasks successfully allocated.",
        "",
        "Job Modify Index: 7",
        "To submit the job only if nobody changes it in between, run:",
        "",
        "encamp job run -check-index 7 web.hcl",
    ]
    assert render(plan(answer, "web.hcl"), color=True)[0] == '\x1b[33m+/-\x1b[0m Job: "web"'


@pytest.mark.parametrize(
    ("annotation", "words", "changing"),
    [
        (GroupAnnotation(place=2, ignore=1), "2 create, 1 ignore", True),
        (GroupAnnotation(in_place_update=1), "1 in-place update", False),
        (GroupAnnotation(destructive_update=1), "1 create/destroy update", True),
        (GroupAnnotation(stop=1), "1 destroy", True),
        (GroupAnnotation(ignore=4), "4 ignore", False),
        (GroupAnnotation(), "", False),
    ],
)
def test_plan_words(annotation: GroupAnnotation, words: str, changing: bool) -> None:
    assert group_words(annotation) == words
    assert changes({"front": annotation}) is changing


@pytest.mark.parametrize(
    ("count", "size", "expected"), [(5, "2", 2), (5, "100%", 5), (5, "40%", 2), (3, "1%", 1), (3, "9", 9)]
)
def test_batches(count: int, size: str, expected: int) -> None:
    assert read_batch_size(size, count) == expected


@pytest.mark.parametrize("size", ["0", "-1", "x", "101%", "%", "²", "9" * 20])
def test_bad_batches(size: str) -> None:
    with pytest.raises(InvalidInput, match="batch-size"):
        read_batch_size(size, 1)


def test_the_scores_of_the_best_nodes_with_their_parts() -> None:
    parts = {"binpack": 0.5, "node-affinity": -0.25, "allocation-spread": 0.625}
    metric = AllocMetric(score_meta_data=(NodeScore(node_id="46469a99-x", norm_score=0.29166, scores=parts),))
    assert score_lines(metric) == [
        "46469a99  0.292 = mean of allocation-spread 0.625, binpack 0.500, node-affinity -0.250"
    ]


@pytest.mark.parametrize(
    ("counts", "words"),
    [
        ({"desired": 1}, "it has completed"),
        ({"desired": 1, "missing": 1}, "it has not completed"),
        ({"desired": 1, "running": 1}, "it is running now"),
        ({"desired": 0}, "this version does not run it"),
    ],
)
def test_why_does_not_count_the_instances_of_a_migration(counts, words):
    answer = JobWhyResponse(
        id="shop", status="running", groups=(GroupWhy(group="migrate", once=True, **counts),)
    )
    assert render(why(answer))[-1] == f'Group "migrate": runs once; {words}'

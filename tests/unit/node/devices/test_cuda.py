"""A task that sees all GPUs is told which ones CUDA shall use."""

from pathlib import Path

import pytest

from daemon.model.alloc import Allocation
from daemon.model.job import Job, Task, TaskGroup
from daemon.node.disk.layout import AllocLayout
from daemon.node.env.interpolate import NodeFacts
from daemon.node.runner.taskconfig import Delivered, NodeView, Placed, Start, build
from plugins.driver import Capabilities, Reservation

GPUS = "GPU-5ba0d2b2-0000-4000-8000-000000000001,GPU-5ba0d2b2-0000-4000-8000-000000000002"


def cuda_env(gpus, *, isolation="none", job_env=None, template_env=None, host_env=None):
    task = Task(name="t", driver="any", env=job_env or {})
    job = Job(id="j", name="j", task_groups=(TaskGroup(name="g", tasks=(task,)),))
    alloc = Allocation(id="a" * 36, name="j.g[0]", job_id="j", task_group="g", node_id="n")
    start = Start(
        Capabilities(fs_isolation=isolation),
        Delivered(env=template_env or {}),
        Reservation(env={"NVIDIA_VISIBLE_DEVICES": gpus} if gpus else {}),
    )
    node = NodeView(facts=NodeFacts(id="n", name="n"), host_env=host_env or {})
    env = build(Placed.of(alloc, job), "t", 1, start, layout=AllocLayout(Path("/a"), alloc.id), node=node).env
    return {name: value for name, value in env.items() if name.startswith("CUDA_")}


@pytest.mark.parametrize("gpus", [GPUS, "MIG-5ba0d2b2-0000-4000-8000-000000000003", "MIG-GPU-5ba0d2b2/1/0"])
def test_uuids_are_passed_on_and_replace_the_agents_value(gpus):
    assert cuda_env(gpus, host_env={"CUDA_VISIBLE_DEVICES": "0,1,2"}) == {"CUDA_VISIBLE_DEVICES": gpus}


def test_numbers_count_in_the_order_of_the_bus():
    assert cuda_env("1,3") == {"CUDA_VISIBLE_DEVICES": "1,3", "CUDA_DEVICE_ORDER": "PCI_BUS_ID"}


@pytest.mark.parametrize("source", ["job_env", "template_env"])
@pytest.mark.parametrize("value", ["1", ""])
def test_a_job_keeps_its_own_value(source, value):
    assert cuda_env(GPUS, **{source: {"CUDA_VISIBLE_DEVICES": value}}) == {"CUDA_VISIBLE_DEVICES": value}


@pytest.mark.parametrize(
    ("gpus", "isolation"), [("", "none"), ("all", "none"), ("0:1", "none"), (GPUS, "chroot"), (GPUS, "image")]
)
def test_other_tasks_get_no_variable(gpus, isolation):
    assert cuda_env(gpus, isolation=isolation) == {}

"""Who has to wait for the end of an allocation of the same name on another node."""

from typing import Any

import pytest
from msgspec.structs import replace

from daemon.model.alloc import Allocation, AllocBlock, u32_column
from daemon.model.enums import ClientStatus, DesiredStatus, JobType
from daemon.model.job import Job
from daemon.model.resources import AllocatedResources
from daemon.server.nodes.handover import Handover
from daemon.state.changes import Changes


class Jobs:
    """As much of the state as is asked for."""

    type = JobType.SERVICE

    def job(self, namespace: str, job_id: str) -> Job:
        return Job(id=job_id, namespace=namespace, type=self.type)


class Log:
    """Entries for a Handover, and which nodes were woken."""

    def __init__(self, type: JobType = JobType.SERVICE) -> None:
        jobs: Any = Jobs()
        jobs.type = type
        self.woken: list[str] = []
        self.handover = Handover(jobs, lambda node_id, _: self.woken.append(node_id))
        self.index = 0

    def apply(
        self, *allocs: tuple[Allocation | None, Allocation | None], blocks: Any = (), **facts: Any
    ) -> None:
        self.index += 1
        changes = Changes(self.index, 0, **facts)
        changes.allocs, changes.blocks = allocs, list(blocks)
        self.handover.observe(changes)


def alloc(id_: str, node: str, number: int = 0) -> Allocation:
    return Allocation(
        id=id_,
        name=f"web.g[{number}]",
        job_id="web",
        task_group="g",
        node_id=node,
        client_status=ClientStatus.RUNNING,
    )


OLD = alloc("old", "n1")
ENDING = replace(OLD, desired_status=DesiredStatus.STOP)


@pytest.mark.parametrize(
    "status", [ClientStatus.COMPLETE, ClientStatus.FAILED, ClientStatus.LOST, ClientStatus.UNKNOWN]
)
def test_a_name_is_held_until_its_holder_has_ended_or_is_not_heard_of(status: ClientStatus) -> None:
    log = Log()
    log.apply((OLD, ENDING), (None, alloc("new", "n2")), (None, alloc("other", "n2", 1)))
    assert log.handover.held("n2") == ("new",)
    log.apply((ENDING, replace(ENDING, client_status=status)))
    assert (log.handover.held("n2"), log.woken) == ((), ["n2"])


def test_a_row_that_is_forgotten_holds_nothing() -> None:
    log = Log()
    log.apply((OLD, ENDING))
    log.apply((None, alloc("new", "n2")))
    log.apply((ENDING, None))
    assert log.handover.held("n2") == ()


def test_the_node_itself_sees_what_ends_there() -> None:
    log = Log()
    log.apply((OLD, ENDING), (None, alloc("new", "n1")))
    assert log.handover.held("n1") == ()


def test_who_runs_on_holds_no_name() -> None:
    log = Log()
    log.apply((None, OLD))
    log.apply((None, alloc("canary", "n2")))
    assert log.handover.held("n2") == ()


def test_a_system_job_has_the_same_name_everywhere() -> None:
    log = Log(JobType.SYSTEM)
    log.apply((OLD, ENDING), (None, alloc("new", "n2")))
    assert log.handover.held("n2") == ()


def test_rows_of_a_block_are_held_by_their_numbers() -> None:
    log = Log()
    log.apply((OLD, ENDING))
    block = AllocBlock(
        namespace="default", job_id="web", job_version=1, job_spec_index=1, task_group="g", eval_id="e", count=3,
        ids=bytes(range(48)), nodes=("n1", "n2"), node_names=("n1", "n2"), node_epochs=(1, 1),
        node_rows=u32_column([1, 1, 0]), indexes=u32_column([1, 0, 2]), allocated_resources=AllocatedResources(),
    )  # fmt: skip
    log.apply(blocks=[block])
    assert log.handover.held("n2") == (block.alloc_id(1),)
    log.apply(reset=True)
    assert log.handover.held("n2") == ()

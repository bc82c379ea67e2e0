"""Messages of `encamp cluster patch`; daemon/model/patching.py explains it. Pure."""

from enum import StrEnum

from daemon.api.access import InCluster
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire


class PatchPlanRequest(Query, frozen=True, kw_only=True):
    reboots: bool = True


class PlannedMachine(Wire, frozen=True, kw_only=True):
    name: str
    #: "JOB" or "JOB/GROUP" of what has its only instances there, and cannot leave.
    outages: tuple[str, ...] = ()
    is_ingress: bool = False
    #: the other servers are no majority.
    ends_quorum: bool = False


class PatchPlan(Answer, frozen=True, kw_only=True):
    #: in the order of their turns.
    machines: tuple[PlannedMachine, ...] = ()
    #: it goes on with an earlier run.
    is_begun: bool = False
    #: the names of the machines that are down.
    skipped: tuple[str, ...] = ()
    #: why it cannot begin, each with a remedy.
    obstacles: tuple[str, ...] = ()


class PatchBeginRequest(Write, frozen=True, kw_only=True):
    driver: str
    reboots: bool = True


class PatchAdvanceRequest(Write, frozen=True, kw_only=True):
    driver: str
    #: of the command, if it has just ended.
    exit_code: int | None = None
    #: the text of the last step, if that was a wait. The response then comes when it changes, or after some seconds.
    awaited: str = ""


class PatchAction(StrEnum):
    WAIT = "wait"
    #: make another server the leader.
    HAND_OVER = "hand over"
    DRAIN = "drain"
    RUN = "run"
    #: let the node take work again.
    RELEASE = "release"
    MACHINE_DONE = "machine done"
    DONE = "done"
    FAILED = "failed"


class PatchStep(Answer, frozen=True, kw_only=True):
    action: PatchAction
    name: str = ""
    node_id: str = ""
    took_work: bool = False
    #: what is awaited, or has failed.
    text: str = ""


_MANAGE = InCluster("cluster:manage")

# fmt: off
PATCH_PLAN = Operation("Machine.PlanPatch", PatchPlanRequest, PatchPlan, Kind.LEADER_READ, needs=_MANAGE, http=None)
PATCH_BEGIN = Operation("Machine.BeginPatch", PatchBeginRequest, Empty, Kind.IDEMPOTENT, needs=_MANAGE, http=None)
PATCH_ADVANCE = Operation(
    "Machine.AdvancePatch", PatchAdvanceRequest, PatchStep, Kind.IDEMPOTENT, needs=_MANAGE, http=None)
#: forget the run. Returns RELEASE for a node that it has drained, or else DONE.
PATCH_CANCEL = Operation("Machine.CancelPatch", Write, PatchStep, Kind.IDEMPOTENT, needs=_MANAGE, http=None)

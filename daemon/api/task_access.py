"""Messages with which a user reaches the ports and the files of running tasks. Pure.

Theory: both streams carry plain bytes. A forwarding agent ends a stream as soon as the node ends its sending, so the
end of one direction is an empty frame, and the other direction goes on.
"""

from daemon.api.access import InNamespace, Target
from daemon.api.base import Answer, Empty, Query
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire

END_OF_DATA = b""


class InstancesRequest(Query, frozen=True, kw_only=True):
    """A group of a job with exactly this id, or else an allocation. `group` "": the job's only one."""

    job_id: str = ""
    group: str = ""
    alloc_id: str = ""


class RunningInstance(Wire, frozen=True, kw_only=True):
    alloc_id: str
    node_name: str = ""
    #: it serves, and is no canary.
    is_available: bool = False


class InstancesResponse(Answer, frozen=True, kw_only=True):
    #: the available ones first, then the newest.
    instances: tuple[RunningInstance, ...] = ()


class ForwardRequest(Query, frozen=True, kw_only=True):
    """One TCP connection to a port of an allocation, which is a number or a label."""

    id: str
    port: str
    #: "": any task.
    task: str = ""
    #: only check that the port can be forwarded.
    is_probe: bool = False


class ForwardAccepted(Wire, frozen=True, kw_only=True):
    """The node's first frame."""

    #: the number at which the program listens in every instance; 0: it varies.
    fixed_port: int = 0


class CopyRequest(Query, frozen=True, kw_only=True):
    """Read or write a file or folder of a task, in the format of daemon/copying/records.py."""

    id: str
    task: str
    path: str
    is_upload: bool = False
    #: for an upload into an existing folder, the name of the copy; "": only the contents are copied.
    name: str = ""


# fmt: off
ALLOC_INSTANCES = Operation(
    "Alloc.Instances", InstancesRequest, InstancesResponse, Kind.READ, needs=InNamespace("alloc-forward"), http=None)
ALLOC_FORWARD = Operation(
    "Allocations.Forward", ForwardRequest, Empty, Kind.AT_MOST_ONCE, served_by="node", is_stream=True,
    needs=InNamespace("alloc-forward", of=Target("allocation")), http=None, needs_heartbeats=True)
ALLOC_COPY = Operation(
    "Allocations.Copy", CopyRequest, Empty, Kind.AT_MOST_ONCE, served_by="node", is_stream=True,
    needs=InNamespace("alloc-exec", of=Target("allocation")), http=None)

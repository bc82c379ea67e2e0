"""Messages of the event stream that the HTTP API serves. Pure."""

from daemon.api.access import InCluster
from daemon.api.base import Empty, Query
from daemon.api.operation import Kind, Operation
from daemon.model.alloc import Allocation
from daemon.model.base import Wire
from daemon.model.job import Job
from daemon.model.networking.service import ServiceInstance
from daemon.model.node import Node
from daemon.model.releases.deployment import Deployment
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scopes import Namespace, NodePool
from daemon.model.security.acl import AclRole, Policy, TokenStub
from daemon.model.security.login import AuthMethodStub, BindingRule
from daemon.model.security.variable import VariableStub
from daemon.model.storage.volume import DynamicVolume

#: topic -> the key of its object in the payload of an event, and the object's type.
PAYLOADS: dict[str, tuple[str, type[Wire]]] = {
    "Job": ("Job", Job),
    "Evaluation": ("Evaluation", Evaluation),
    "Deployment": ("Deployment", Deployment),
    "Allocation": ("Allocation", Allocation),
    "Service": ("Service", ServiceInstance),
    "Node": ("Node", Node),
    "Namespace": ("Namespace", Namespace),
    "NodePool": ("NodePool", NodePool),
    "HostVolume": ("Volume", DynamicVolume),
    "Variable": ("Metadata", VariableStub),
    "ACLToken": ("ACLToken", TokenStub),
    "ACLPolicy": ("ACLPolicy", Policy),
    "ACLRole": ("ACLRole", AclRole),
    "ACLAuthMethod": ("AuthMethod", AuthMethodStub),
    "ACLBindingRule": ("ACLBindingRule", BindingRule),
}


class SubscribeRequest(Query, frozen=True, kw_only=True):
    """Events from `index` on, or from the oldest one that is kept; 0: from a few recent ones on."""

    #: each `Topic`, `Topic:key` or `*`.
    topics: tuple[str, ...] = ()
    index: int = 0
    #: the reader has seen all events before `index`, so that the stream must not skip any.
    is_resumed: bool = False


class Event(Wire, frozen=True, kw_only=True):
    """One change of one object."""

    topic: str
    type: str
    key: str = ""
    namespace: str = ""
    #: further keys that select it.
    filter_keys: tuple[str, ...] = ()
    is_deleted: bool = False
    #: the object, of the type in PAYLOADS; empty for SERVICES_CHANGED.
    row: bytes = b""


class EventBatch(Wire, frozen=True, kw_only=True):
    """A frame of the stream: events of the log entry at `index`. The first frame and heartbeats have none."""

    index: int = 0
    events: tuple[Event, ...] = ()
    #: where a reader that has got this frame resumes.
    next_index: int = 0


#: stands for events of services that a reader does not get one by one, so that a proxy still asks again.
SERVICES_CHANGED = Event(topic="Service", type="ServicesChanged")

# fmt: off
#: each topic needs its own capability, which the handler checks.
EVENT_SUBSCRIBE = Operation(
    "Event.Subscribe", SubscribeRequest, Empty, Kind.LOCAL_READ, is_stream=True,
    needs=InCluster("status:read"), http="GET /v1/event/stream")

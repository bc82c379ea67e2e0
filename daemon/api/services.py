"""Messages about services. Pure."""

from daemon.api.access import Filtered, InNamespace, Target
from daemon.api.base import Answer, Empty, IdQuery, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.networking.service import ServiceInstance


class ServiceStub(Wire, frozen=True, kw_only=True):
    """A service in a list, with the tags of all its instances."""

    service_name: str
    namespace: str
    tags: tuple[str, ...] = ()
    #: instances by status; "" is the status of those without checks.
    instances: dict[str, int] = {}


class ServiceListResponse(Answer, frozen=True, kw_only=True):
    """Services in the order of their namespaces and names."""

    services: tuple[ServiceStub, ...] = ()


class ServiceGetRequest(Query, frozen=True, kw_only=True):
    """Read the instances of one service. `choose`: `NUMBER|KEY`, the same few instances for each client that has this
    key."""

    name: str
    choose: str = ""
    #: only those whose checks pass, and those without checks.
    passing: bool = False


class ServiceGetResponse(Answer, frozen=True, kw_only=True):
    """Instances in the order of their ids; none when the service is unknown."""

    instances: tuple[ServiceInstance, ...] = ()
    #: node id -> its name.
    node_names: dict[str, str] = {}


class ServiceDeleteRequest(Write, frozen=True, kw_only=True):
    """Remove one instance by hand."""

    name: str
    id: str


# fmt: off
SERVICE_LIST = Operation(
    "Service.List", Query, ServiceListResponse, Kind.READ, needs=Filtered("read-services"), http="GET /v1/services")
SERVICE_GET = Operation(
    "Service.Get", ServiceGetRequest, ServiceGetResponse, Kind.READ,
    needs=InNamespace("read-services"), http="GET /v1/service/{name}")
JOB_SERVICES = Operation(
    "Job.GetServiceRegistrations", IdQuery, ServiceGetResponse, Kind.READ,
    needs=InNamespace("read-job", of=Target("job")), http="GET /v1/job/{id}/services")
ALLOC_SERVICES = Operation(
    "Alloc.GetServiceRegistrations", IdQuery, ServiceGetResponse, Kind.READ,
    needs=InNamespace("read-job", of=Target("allocation")), http="GET /v1/allocation/{id}/services")
SERVICE_DELETE = Operation(
    "Service.Delete", ServiceDeleteRequest, Empty, Kind.WRITE,
    needs=InNamespace("delete-service-registration"), http="DELETE /v1/service/{name}/{id}")

"""Messages about the scaling policies of jobs, which external autoscalers read. Pure."""

from daemon.api.access import Filtered
from daemon.api.base import Answer, IdQuery, Query
from daemon.api.operation import Kind, Operation
from daemon.model.scheduling.scaling_policy import JobPolicy


class ScalingPolicyListRequest(Query, frozen=True, kw_only=True):
    """The policies of all jobs or of one `job`, whose type begins with `type`."""

    job: str = ""
    type: str = ""


class ScalingPolicyListResponse(Answer, frozen=True, kw_only=True):
    """In the order of their ids."""

    policies: tuple[JobPolicy, ...] = ()


class ScalingPolicyResponse(Answer, frozen=True, kw_only=True):
    """One policy."""

    policy: JobPolicy


# fmt: off
SCALING_POLICY_LIST = Operation(
    "Scaling.ListPolicies", ScalingPolicyListRequest, ScalingPolicyListResponse, Kind.READ,
    needs=Filtered("list-scaling-policies"), http="GET /v1/scaling/policies")
#: with the namespace `*`, it looks in all that the caller may read.
SCALING_POLICY_GET = Operation(
    "Scaling.GetPolicy", IdQuery, ScalingPolicyResponse, Kind.READ,
    needs=Filtered("read-scaling-policy"), http="GET /v1/scaling/policy/{id}")

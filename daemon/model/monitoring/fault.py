"""Faults: unexpected exceptions in the work for one object, which must not affect the others. Pure."""

from collections.abc import Callable
from typing import Literal, NamedTuple, Protocol

from daemon.model.base import Wire


class Subject(NamedTuple):
    """The object that some work is for. Only jobs and volumes need a namespace."""

    kind: Literal["cluster", "job", "deployment", "allocation", "node", "volume", "CSI volume"]
    namespace: str = ""
    id: str = ""

    @classmethod
    def job(cls, namespace: str, job_id: str) -> Subject:
        return cls("job", namespace, job_id)

    @classmethod
    def deployment(cls, deployment_id: str) -> Subject:
        return cls("deployment", id=deployment_id)

    @classmethod
    def allocation(cls, alloc_id: str) -> Subject:
        return cls("allocation", id=alloc_id)

    @classmethod
    def node(cls, node_id: str) -> Subject:
        return cls("node", id=node_id)

    def __str__(self) -> str:
        if self.kind == "cluster":
            return self.id or "the cluster"
        return f"{self.kind} {self.namespace}/{self.id}" if self.namespace else f"{self.kind} {self.id}"


#: for work that belongs to no single object.
CLUSTER = Subject("cluster")


class Fault(Wire, frozen=True, kw_only=True):
    """Work whose last attempt has raised an unexpected exception."""

    subject: Subject
    #: such as "deployments".
    work: str
    #: the exception's type and place. Its message may quote a secret, so only the log has it.
    error: str


class Isolate(Protocol):
    """Lets a pure core do one object's step so that an exception costs only that step. Its result is then None."""

    def __call__[**P, R](
        self, subject: Subject, step: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs
    ) -> R | None: ...


def unisolated[**P, R](subject: Subject, step: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
    """The `Isolate` of callers who want the exception."""
    return step(*args, **kwargs)

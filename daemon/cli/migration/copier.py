"""Copies node pools, namespaces, policies, variables and jobs, in that order, and reports on each.

Theory: an object that exists in encamp is never changed, so a run can be repeated after any failure. An object is
copied whole or not at all: a namespace without one of its limits would allow more than it did.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, Literal, NamedTuple

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.operation import Operation
from daemon.api.resource import payload
from daemon.cli.connection.session import Session
from daemon.cli.migration.needs import needs
from daemon.cli.migration.source import Nomad
from daemon.jobspec.policy_file import read_policy
from daemon.jobspec.round_trip import with_nomad_only
from daemon.jobspec.validate import validate_job
from daemon.model.defaults import canonicalize
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied
from daemon.model.job import JobSource
from daemon.model.scopes import Namespace, NodePool
from daemon.model.security.acl import ANONYMOUS, Policy
from daemon.nomad_json.job_input import read_job
from daemon.nomad_json.read import from_nomad

Outcome = Literal["copied", "to copy", "exists", "refused", "stays"]


class Item(NamedTuple):
    """What has become of one object. `refused`: it could not be copied; `stays`: such objects are never copied."""

    kind: str
    name: str
    outcome: Outcome
    why: str = ""


class Copier(NamedTuple):
    """One run. With `is_dry`, it writes nothing."""

    nomad: Nomad
    session: Session
    is_dry: bool
    starts_jobs: bool
    with_anonymous: bool

    def run(self) -> Iterator[Item]:
        """Copy everything. Raises: Unavailable, if either cluster does not answer."""
        if not isinstance(self.nomad.get("status/leader"), str):
            raise InvalidInput("-from is not the address of a Nomad agent")
        kinds = {
            "node pool": self._pools,
            "namespace": self._namespaces,
            "policy": self._policies,
            "variable": self._variables,
            "job": self._jobs,
            "token": self._tokens,
            "volume": self._volumes,
        }
        for kind, copy in kinds.items():
            try:
                yield from copy(kind)
            except (PermissionDenied, InvalidInput) as error:
                yield Item(kind, "*", "refused", error.message)

    def _each(self, kind: str, existing: set[str], found: dict[str, Callable[[], str]]) -> Iterator[Item]:
        """`found`: name -> what copies the object, and returns a remark."""
        for name, copy in found.items():
            try:
                done: Outcome = "to copy" if self.is_dry else "copied"
                yield Item(kind, name, "exists") if name in existing else Item(kind, name, done, copy())
            except Conflict:
                yield Item(kind, name, "exists")
            except (InvalidInput, NotFound, PermissionDenied) as error:
                yield Item(kind, name, "refused", error.message)

    def _existing(self, operation: Operation[Any, Any], name: Callable[[Any], str]) -> set[str]:
        return {name(each) for page in self.session.pages(operation, namespace="*") for each in payload(page)}

    def _write(self, operation: Operation[Any, Any], **fields: Any) -> None:
        if not self.is_dry:
            self.session.call(operation, **fields)

    def _pools(self, kind: str) -> Iterator[Item]:
        def copy(found: dict[str, Any]) -> str:
            self._write(api.NODE_POOL_PUT, pool=_whole(found, NodePool))
            return ""

        existing = self._existing(api.NODE_POOL_LIST, lambda each: each.name)
        return self._each(
            kind, existing, {each["Name"]: partial(copy, each) for each in self.nomad.listed("node/pools")}
        )

    def _namespaces(self, kind: str) -> Iterator[Item]:
        def copy(found: dict[str, Any]) -> str:
            space = _whole(found, Namespace)
            if space.quota:
                try:
                    self.session.call(api.QUOTA_GET, name=space.quota)
                except NotFound:
                    raise InvalidInput(
                        f"create its quota {space.quota!r} first, with `encamp quota apply`"
                    ) from None
            self._write(api.NAMESPACE_PUT, spec=space)
            return ""

        existing = self._existing(api.NAMESPACE_LIST, lambda each: each.name)
        return self._each(
            kind, existing, {each["Name"]: partial(copy, each) for each in self.nomad.listed("namespaces")}
        )

    def _policies(self, kind: str) -> Iterator[Item]:
        def copy(name: str) -> str:
            policy = _whole(self.nomad.get(f"acl/policy/{name}"), Policy)
            read_policy(policy.rules, name)
            self._write(api.POLICY_PUT, policy=policy)
            return ""

        names = [each["Name"] for each in self.nomad.listed("acl/policies")]
        if ANONYMOUS in names and not self.with_anonymous:
            names.remove(ANONYMOUS)
            yield Item(
                kind, ANONYMOUS, "stays", "it applies to every request without a token; -anonymous copies it"
            )
        existing = self._existing(api.POLICY_LIST, lambda each: each.name) if names else set()
        yield from self._each(kind, existing, {name: partial(copy, name) for name in names})

    def _variables(self, kind: str) -> Iterator[Item]:
        def copy(namespace: str, path: str) -> str:
            found = self.nomad.get(f"var/{path}", namespace=namespace)
            items = from_nomad(found.get("Items") or {}, dict[str, str], [])
            self._write(api.VARIABLE_PUT, namespace=namespace, path=path, items=items, check_index=0)
            return "without its lock" if found.get("Lock") else ""

        existing = self._existing(api.VARIABLE_LIST, lambda each: f"{each.namespace}/{each.path}")
        keys = [(each["Namespace"], each["Path"]) for each in self.nomad.listed("vars", namespace="*")]
        return self._each(kind, existing, {"/".join(key): partial(copy, *key) for key in keys})

    def _jobs(self, kind: str) -> Iterator[Item]:
        existing = self._existing(api.JOB_LIST, lambda each: f"{each.namespace}/{each.id}")
        stubs = [each for each in self.nomad.listed("jobs", namespace="*") if not each.get("ParentID")]
        keys = [(each["Namespace"], each["ID"]) for each in stubs]
        drivers = self._drivers()
        return self._each(kind, existing, {"/".join(key): partial(self._job, drivers, *key) for key in keys})

    def _drivers(self) -> set[str] | None:
        """Those that work on a node; None: the token may not list the nodes."""
        try:
            nodes = self.session.nodes()
        except PermissionDenied:
            return None
        return {name for node in nodes for name, driver in node.drivers.items() if driver.healthy}

    def _job(self, drivers: set[str] | None, namespace: str, id_: str) -> str:
        found, remarks, source = self.nomad.get(f"job/{id_}", namespace=namespace), list[str](), None
        job = with_nomad_only(read_job(found, remarks))
        job = canonicalize(replace(job, region="", stop=job.stop or not self.starts_jobs))
        if problems := [str(each) for each in validate_job(job) if not each.is_warning]:
            raise InvalidInput("; ".join(problems))
        with suppress(NotFound):
            text = self.nomad.get(
                f"job/{id_}/submission", namespace=namespace, version=str(found.get("Version", 0))
            )
            source = from_nomad(text, JobSource, [])
        self._write(api.JOB_REGISTER, namespace=namespace, job=job, submission=source, enforce_index=True)
        remarks += needs(job, drivers)
        return "; ".join(["stopped"] * job.stop + ["without its job file"] * (source is None) + remarks)

    def _tokens(self, kind: str) -> Iterator[Item]:
        for each in self.nomad.listed("acl/tokens"):
            yield Item(
                kind,
                each.get("Name") or each["AccessorID"],
                "stays",
                "`encamp acl token create` makes a new one",
            )
        for path, command in (("roles", "role"), ("auth-methods", "auth-method")):
            for each in self.nomad.listed(f"acl/{path}"):
                yield Item(command, each["Name"], "stays", f"`encamp acl {command} create` makes a new one")

    def _volumes(self, kind: str) -> Iterator[Item]:
        for type_, why in (
            ("host", "create it, and copy its data"),
            ("csi", "run its plugin, and then `encamp volume register` with its external_id"),
        ):
            for each in self.nomad.listed("volumes", type=type_, namespace="*"):
                yield Item(kind, f"{each['Namespace']}/{each['Name']}", "stays", why)
        for node in self.nomad.listed("nodes"):
            for name, volume in (node.get("HostVolumes") or {}).items():
                if not volume.get("ID"):
                    yield Item(
                        kind, f"{name} on {node['Name']}", "stays", f"its data is in {volume.get('Path')}"
                    )


def _whole[T](found: dict[str, Any], kind: type[T]) -> T:
    """Raises InvalidInput for a field that encamp does not know."""
    unknown: list[str] = []
    value = from_nomad(found, kind, unknown)
    if unknown:
        raise InvalidInput(unknown[0].replace("was ignored", "would be lost"))
    return value

"""The kinds of objects that a folder can declare: how each is compared with the cluster, written, and removed."""

from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import Any, NamedTuple

from msgspec.structs import asdict, replace

from daemon.api import alerts, jobs, variables
from daemon.api.resources import RESOURCES
from daemon.cli import resources
from daemon.cli.connection.session import Session
from daemon.model.errors import NotFound
from daemon.model.job import Job

CREATE, UPDATE, REMOVE = "create", "update", "remove"
#: the kinds that a name alone identifies, by the suffix of their files.
NAMED = {each.suffix: each for each in RESOURCES if each.suffix}
#: in the order in which they are written.
KINDS = (*NAMED, "volume", "variable", "job")


class Key(NamedTuple):
    """What identifies an object. The region is "" for that of the set, and for what all regions share."""

    kind: str
    region: str
    namespace: str
    name: str

    def __str__(self) -> str:
        where = f' in namespace "{self.namespace}"' if self.namespace not in ("", "default") else ""
        return f'{self.kind} "{self.name}"{where}' + (f' of region "{self.region}"' if self.region else "")

    def seen_from(self, home: str) -> Key:
        """The only spelling of it in a set of that region."""
        return self._replace(region="") if self.region == home else self

    def at(self, session: Session) -> dict[str, Any]:
        """The fields of a request about it."""
        return {"namespace": self.namespace, "region": self.region or session.settings.region}


class Difference(NamedTuple):
    """`action` is "" when there is none."""

    action: str = ""
    details: tuple[str, ...] = ()


@dataclass
class Resource(ABC):
    """One declared object."""

    key: Key

    @property
    def keys(self) -> tuple[Key, ...]:
        """All objects in the cluster that it stands for."""
        return (self.key,)

    @property
    def uses(self) -> set[Key]:
        """The objects that must not be removed while it is declared."""
        return used_by(self.key, None)

    @abstractmethod
    def compare(self, session: Session) -> Difference:
        """What the cluster lacks."""

    @abstractmethod
    def write(self, session: Session) -> int:
        """Create or update it. Returns the create index, if the object is new; 0: it is unknown."""


def stored(session: Session, key: Key) -> Any:
    """The object in the cluster; None when there is none. Not for volumes."""
    at = key.at(session) | {"allow_stale": False}
    try:
        if key.kind == "job":
            return session.call(jobs.JOB_GET, id=key.name, **at).job
        if key.kind == "variable":
            return session.call(variables.VARIABLE_GET, path=key.name, **at).variable
        return resources.get(session, NAMED[key.kind], key.name, **at)
    except NotFound:
        return None


def used_by(key: Key, spec: Any) -> set[Key]:
    """The namespace, node pool, quota and jobs without which an object cannot exist or start."""
    names = {"namespace": key.namespace}
    if key.kind == "job":
        names["pool"] = spec.node_pool
    elif key.kind == "namespace":
        names |= {"pool": spec.default_pool, "quota": spec.quota}
    needs = dependencies(key, spec) if key.kind == "job" else set()
    return needs | {Key(kind, "", "", name) for kind, name in names.items() if name}


def dependencies(key: Key, job: Job) -> set[Key]:
    """The other jobs that a job depends on."""
    names = {each.job for group in job.task_groups for each in job.dependencies(group)}
    return {key._replace(name=name) for name in names - {"", job.id}}


def remove(session: Session, key: Key) -> None:
    """Remove an object; a multiregion job only from the region of the key."""
    if key.kind == "job":
        session.call(jobs.JOB_DEREGISTER, id=key.name, purge=True, **key.at(session))
    elif key.kind == "variable":
        session.call(variables.VARIABLE_DELETE, path=key.name, **key.at(session))
    else:
        resources.delete(session, NAMED[key.kind], key.name)


def changed_fields(old: Any, new: Any, names: Any) -> Difference:
    differing = tuple(
        f"{name} {'is removed' if getattr(new, name) is None else 'changes'}"
        for name in names
        if getattr(old, name) != getattr(new, name)
    )
    return Difference(UPDATE if differing else "", differing)


@dataclass
class Named(Resource):
    """An object of one of the `NAMED` kinds, such as a namespace."""

    spec: Any

    @property
    def uses(self) -> set[Key]:
        """For a namespace, its quota and its default pool."""
        return used_by(self.key, self.spec)

    def compare(self, session: Session) -> Difference:
        """Field by field."""
        found = stored(session, self.key)
        if found is None:
            return Difference(CREATE)
        if self.key.kind == "quota":
            found = replace(found, limits=tuple(replace(each, hash=b"") for each in found.limits))
        if self.key.kind == "notifier" and self.spec.secrets:
            # the stored secrets cannot be read, so the leader compares them
            changed = session.call(alerts.NOTIFIER_COMPARE, notifier=self.spec).changed
            found = replace(
                found, **{key: each for key, each in self.spec.secrets.items() if key not in changed}
            )
        if self.key.kind == "backup-target" and self.spec.verify_data is None:
            self.spec = replace(self.spec, verify_data=found.verify_data)
        if self.key.kind == "policy":
            # a file has only the rules
            self.spec = replace(self.spec, description=found.description, job_acl=found.job_acl)
        return changed_fields(
            found, self.spec, (name for name in asdict(self.spec) if not name.endswith("_index"))
        )

    def write(self, session: Session) -> int:
        """Replace all its settings."""
        resources.put(session, NAMED[self.key.kind], self.spec)
        return int(getattr(stored(session, self.key), "create_index", 0))

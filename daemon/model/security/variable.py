"""Variables: small groups of settings and secrets that jobs read, and the rules for their paths and sizes. Pure.

Theory: people and jobs read a `Variable`. The servers store a `SealedVariable`, whose items are encrypted with a root
key. A `RootKey` is stored too, but only encrypted ("wrapped") with keys that follow from the servers' key files.
"""

import re
import shlex
from collections.abc import Iterable, Mapping

from msgspec.structs import asdict, replace

from daemon.model.base import NS_PER_S, Strict, Wire
from daemon.model.errors import InvalidInput

PATH_MAX = 128
#: bytes of all keys and values together.
ITEMS_BYTES_MAX = 65_536
_PATH = re.compile(rf"[A-Za-z0-9_.~/-]{{1,{PATH_MAX}}}")
#: paths below `nomad/` have a meaning for encamp, and other ones may get one.
_RESERVED = re.compile(r"nomad(/(?!jobs(/|$)|job-templates/[^/]+$|sentinel(/|$)).*)?")
#: the paths that jobs may read begin with it.
JOBS = "nomad/jobs"

TTL_NS, TTL_MIN_NS, TTL_MAX_NS = 15 * NS_PER_S, 10 * NS_PER_S, 24 * 3600 * NS_PER_S
DELAY_NS = 15 * NS_PER_S
#: begins the paths of the variables in which `encamp apply` keeps the records of its sets.
APPLY_RECORDS = "encamp/apply/"


class VariableLock(Wire, frozen=True, kw_only=True):
    """The lock on a variable. Only its holder knows the id, and can write the variable."""

    id: str = ""
    #: the holder must renew the lock within this time.
    ttl_ns: int = TTL_NS
    #: how long the variable stays locked after its holder has stopped renewing, so that the holder notices first.
    lock_delay_ns: int = DELAY_NS


class VariableStub(Wire, frozen=True, kw_only=True):
    """A variable without its items."""

    namespace: str = "default"
    path: str
    #: jobs of its namespace that may read it, besides those that its path names.
    jobs: tuple[str, ...] = ()
    #: None: it is not locked. Its id is left out.
    lock: VariableLock | None = None
    create_index: int = 0
    modify_index: int = 0
    create_time_ns: int = 0
    modify_time_ns: int = 0


class Variable(VariableStub, frozen=True, kw_only=True):
    """A variable as people and jobs read it."""

    items: dict[str, str] = {}

    def __repr__(self) -> str:
        """Without the values."""
        return f"Variable({self.namespace}, {self.path}, {len(self.items)} items)"


def with_items(stub: VariableStub, items: dict[str, str]) -> Variable:
    """The whole variable."""
    return Variable(**asdict(stub), items=items)


class SealedVariable(Strict, frozen=True, kw_only=True):
    """A variable as the servers store it."""

    namespace: str
    path: str
    jobs: tuple[str, ...] = ()
    #: the root key that opens `data`.
    key_id: str = ""
    data: bytes = b""
    lock: VariableLock | None = None
    create_index: int = 0
    modify_index: int = 0
    create_time_ns: int = 0
    modify_time_ns: int = 0

    @property
    def key(self) -> tuple[str, str]:
        """Namespace and path."""
        return self.namespace, self.path

    @property
    def stub(self) -> VariableStub:
        """What everybody may see of it who may look at the cluster."""
        return VariableStub(
            namespace=self.namespace,
            path=self.path,
            jobs=self.jobs,
            lock=replace(self.lock, id="") if self.lock is not None else None,
            create_index=self.create_index,
            modify_index=self.modify_index,
            create_time_ns=self.create_time_ns,
            modify_time_ns=self.modify_time_ns,
        )


class RootKey(Strict, frozen=True, kw_only=True):
    """A key that encrypts variables, and one that signs tokens. The newest ones are in use."""

    id: str
    create_time_ns: int = 0
    #: index of the last change of any root key.
    modify_index: int = 0
    #: the key, encrypted with each of the servers' wrapping keys; by the id of the wrapping key.
    wrapped: dict[str, bytes] = {}
    #: a key that signs tokens of tasks, encrypted with this one.
    signing: bytes = b""
    #: its public half.
    modulus: str = ""
    #: until then the key before it signs, so that programs can fetch this one first.
    signs_from_ns: int = 0


def index_of(keys: Iterable[RootKey]) -> int:
    """Index of the last change of the root keys; 0: there are none yet."""
    return max((key.modify_index for key in keys), default=0)


def check_path(path: str) -> str:
    """The path without slashes at its ends. Raises: InvalidInput."""
    path = path.strip("/")
    if not _PATH.fullmatch(path) or not {".", ".."}.isdisjoint(path.split("/")):
        message = (
            f"{path!r} is not a valid variable path: use 1 to {PATH_MAX} letters, digits, and - _ . ~ /, and no "
            "segments . and .."
        )
        if path.startswith(f"{JOBS}/"):
            job_id = path.split("/")[2]
            message += (
                f". Choose another path, and let the job read it: `encamp var put -job {job_id} PATH ...`"
            )
        raise InvalidInput(message, reason="variable_path")
    if _RESERVED.fullmatch(path):
        raise InvalidInput(
            f"the path {path!r} is reserved: below nomad/ there are only {JOBS}[/JOB[/GROUP[/TASK]]], "
            "nomad/job-templates/NAME and nomad/sentinel",
        )
    return path


def check_items(items: Mapping[str, str]) -> None:
    """Raises InvalidInput, unless these may be the items of a variable."""
    if not items:
        raise InvalidInput(
            "a variable needs at least one item, such as password=...", reason="variable_items"
        )
    if "" in items:
        raise InvalidInput("the key of an item cannot be empty")
    size = sum(len(key.encode()) + len(value.encode()) for key, value in items.items())
    if size > ITEMS_BYTES_MAX:
        raise InvalidInput(
            f"the keys and values of a variable may have {ITEMS_BYTES_MAX} bytes together, and these have {size}"
        )


def check_lock(lock: VariableLock) -> None:
    """Raises InvalidInput, unless this lock can be acquired."""
    if not TTL_MIN_NS <= lock.ttl_ns <= TTL_MAX_NS:
        raise InvalidInput(f"the ttl of a lock must be 10s to 24h, not {lock.ttl_ns / NS_PER_S:g}s")
    if lock.lock_delay_ns < 0:
        raise InvalidInput("the delay of a lock cannot be negative")


def paths_of_job(job_id: str, group: str, task: str) -> tuple[str, ...]:
    """The paths that a task may read because they name its job."""
    return (JOBS, f"{JOBS}/{job_id}", f"{JOBS}/{job_id}/{group}", f"{JOBS}/{job_id}/{group}/{task}")


def item_of_key(key: str) -> tuple[str, str]:
    """The variable and its item that stand for a key of Consul. Those at the top are in the variable of all jobs."""
    path, _, item = key.strip("/").rpartition("/")
    return path or JOBS, item


def path_of_secret(path: str, api: str = "data") -> str:
    """The variable that stands for a secret of Vault. `api`: the segment that version 2 has after the mount."""
    mount, *rest = path.strip("/").split("/")
    if rest[:1] == [api] and (len(rest) > 1 or api != "data"):
        del rest[0]
    # paths below nomad/ are reserved
    return "/".join(["vault-nomad" if mount == "nomad" else mount, *rest])


def former_path_of_secret(path: str) -> str:
    """The variable that level 2 read for a secret. Tasks without a `vault` block still read it, if it exists."""
    mount, _, rest = path.strip("/").partition("/data/")
    return f"{mount}/{rest}" if rest else mount


def put_command(namespace: str, path: str, jobs: Iterable[str], *, exists: bool, force: bool = False) -> str:
    """The command that shares a variable with exactly these jobs, and creates it unless it `exists`."""
    place = [] if namespace == "default" else ["-namespace", namespace]
    shared = [word for job in jobs for word in ("-job", job)]
    if exists:
        return f"encamp var get {shlex.join([*place, path])} | encamp var put {shlex.join([*shared, '-'])}"
    return shlex.join(["encamp", "var", "put", *place, *["-force"] * force, *shared, path, "KEY=VALUE"])

"""Uploads in the state: how one is found, and what keeps it. Pure."""

from collections.abc import Container, Iterable

from msgspec.structs import replace

from daemon.model.errors import InvalidInput, NotFound
from daemon.model.job import Job
from daemon.model.scopes import DEFAULT
from daemon.model.storage.backup import SNAPSHOTS_LISTED
from daemon.model.storage.upload import GRACE_NS, Upload, short_id, uploads_of
from daemon.state.tables import Tables

_PREFIX_MIN = 4
#: (namespace, id).
UploadKey = tuple[str, str]


class Uploads:
    """A view of the tables. Do not keep it."""

    __slots__ = ("_tables",)

    def __init__(self, tables: Tables) -> None:
        self._tables = tables

    def __len__(self) -> int:
        return len(self._tables.uploads)

    def get(self, namespace: str, upload_id: str) -> Upload | None:
        return self._tables.uploads.get((namespace, upload_id))

    def all(self) -> list[Upload]:
        return sorted(self._tables.uploads.values(), key=lambda upload: upload.key)

    def of(self, namespace: str) -> list[Upload]:
        return [upload for upload in self._tables.uploads.values() if upload.namespace == namespace]

    def space(self, namespace: str) -> str:
        """The directory of a namespace's blobs. A later namespace of the same name has another. Raises: NotFound."""
        if namespace == DEFAULT:
            return DEFAULT
        row = self._tables.namespaces.get(namespace)
        if row is None:
            raise NotFound(f"there is no namespace {namespace!r}; `encamp namespace list` lists them")
        return f"{namespace}.{row.create_index}"

    def results_space(self, namespace: str) -> str:
        """Like `space`, for the results of its batch jobs."""
        return f"{self.space(namespace)}.results"

    def find(self, namespace: str, wanted: str) -> Upload:
        """By id, else the newest with this name, else by a prefix of the id. Raises: NotFound, InvalidInput."""
        if (exact := self.get(namespace, wanted)) is not None:
            return exact
        uploads = self.of(namespace)
        if named := [upload for upload in uploads if wanted in upload.names]:
            return max(named, key=lambda upload: upload.names[wanted])
        matching = [upload for upload in uploads if upload.id.startswith(wanted)]
        if not matching or len(wanted) < _PREFIX_MIN:
            raise NotFound(
                f"namespace {namespace!r} has no upload {wanted[:200]!r}; `encamp image list` lists them"
            )
        if len(matching) > 1:
            raise InvalidInput(f"the ids of {len(matching)} uploads begin with {wanted}; give more digits")
        return matching[0]

    def users(self) -> dict[UploadKey, set[str]]:
        """For each upload that a kept version names, the ids of the jobs. It reads all versions of all jobs."""
        namespaces = {upload.namespace for upload in self._tables.uploads.values()}
        users: dict[UploadKey, set[str]] = {}
        for job in self._tables.jobs.values():
            if job.namespace not in namespaces:
                continue
            for version in self._tables.versions(job.key):
                for upload_id in uploads_of(version):
                    users.setdefault((job.namespace, upload_id), set()).add(job.parent_id or job.id)
        return users

    def keeping_snapshots(self, upload: Upload) -> dict[str, tuple[int, int]]:
        """The part of `upload.snapshots` of which a snapshot still exists."""
        keeping = {}
        for key, (first_ns, last_ns) in upload.snapshots.items():
            repository = self._tables.backup_repositories.get(key)
            times_ns = list(repository.snapshots.values()) if repository is not None else []
            is_listed = any(first_ns <= time_ns <= last_ns for time_ns in times_ns)
            may_be_unlisted = len(times_ns) >= SNAPSHOTS_LISTED and first_ns < min(times_ns)
            if is_listed or may_be_unlisted:
                keeping[key] = (first_ns, last_ns)
        return keeping

    def collection(self, now_ns: int) -> tuple[list[Upload], list[Upload]]:
        """What a collection does now: the rows that change, as they will be, and those that it removes."""
        users = self.users()
        changed = []
        expired = []
        for upload in self.all():
            snapshots = self.keeping_snapshots(upload)
            is_used = upload.key in users or bool(snapshots)
            unused_since_ns = 0 if is_used else upload.unused_since_ns or now_ns
            if not is_used and now_ns >= unused_since_ns + GRACE_NS:
                expired.append(upload)
            elif (unused_since_ns, snapshots) != (upload.unused_since_ns, upload.snapshots):
                changed.append(replace(upload, unused_since_ns=unused_since_ns, snapshots=snapshots))
        return changed, expired

    def lacking(self, job: Job, excused: Container[str] = ()) -> Iterable[str]:
        """A sentence for each upload that the job names, and that its namespace does not have."""
        for upload_id, name in uploads_of(job).items():
            if upload_id not in excused and self.get(job.namespace, upload_id) is None:
                yield (
                    f"namespace {job.namespace!r} has no upload {short_id(upload_id)} for {name!r}; submit the job "
                    "from its folder with `encamp job run` or `encamp deploy`, or upload an image with "
                    "`encamp image push`"
                )

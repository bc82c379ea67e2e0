"""The steps of admission for encrypted files, which daemon/model/releases/encrypted_files.py explains."""

from collections.abc import Iterator
from functools import cache

from msgspec.structs import replace

from daemon.model.errors import Conflict
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.releases.encrypted_files import (
    encrypted_files,
    item_of,
    plain_content,
    plain_key,
    secret_ids,
    secret_name,
    size_problems,
    with_content_of,
)
from daemon.model.template import ENCRYPTED_SINCE, Template
from daemon.model.wording import some_names
from daemon.server.admission.value_ids import new_value_id
from daemon.server.submission import Submission


def assign_ids(submission: Submission) -> Job:
    """A content that a kept version has gets that id again. A file without a content keeps the one that it has."""
    job = submission.job
    if not any(encrypted_files(job)):
        return replace(job, plain_files={}) if job.plain_files else job
    return _Files(submission).job()


def check_files(submission: Submission) -> Iterator[str]:
    yield from size_problems(submission.enclosure)
    missing = [(task, file) for _, task, file in encrypted_files(submission.job) if not file.value_id]
    for name in sorted({file.secret for _, file in missing} - {""}):
        yield f'the secret "{name}" has no value: the cluster has none, and its file or variable is missing here'
    for name in sorted({task.name for task, file in missing if not file.secret}):
        yield f'the job has no contents for the encrypted files of "{name}"; run its Compose file, which sends them'


class _Files:
    """The encrypted files of one submission, compared with those of the kept versions."""

    def __init__(self, submission: Submission) -> None:
        self._submission = submission
        self._values = submission.parts.encrypted_values
        self._key = submission.job.key
        self._versions = submission.state.versions_with_values(*self._key)
        self._sent = submission.enclosure.sent_by_place()
        # a plan would tell whether a guess is right
        self._may_compare = submission.call.rights.has("register-job", self._key[0])
        self._older_nodes = _older_nodes(submission)
        self._secret_id = cache(self._id_of_secret)

    def job(self) -> Job:
        def completed(group: TaskGroup, task: Task) -> Task:
            templates = (
                self._completed(group, task, each) if each.encrypted else each for each in task.templates
            )
            return replace(task, templates=tuple(templates))

        job = self._submission.job.with_tasks(completed)
        plain_files = {
            plain_key(group.name, task.name, file): versions
            for group, task, file in encrypted_files(job)
            if group.name not in self._older_nodes and (versions := self._plain_versions(group, task, file))
        }
        return replace(job, plain_files=plain_files)

    def _content(self, group: TaskGroup, task: Task, file: Template) -> bytes | None:
        if file.secret:
            return self._submission.enclosure.secrets.get(file.secret)
        return self._sent.get((group.name, task.name, file.destination))

    def _completed(self, group: TaskGroup, task: Task, file: Template) -> Template:
        """Raises: Conflict."""
        content = self._content(group, task, file)
        former = [_counterpart(version, group, task, file) for version in self._versions]
        current = former[0] if former else None
        older_nodes = self._older_nodes.get(group.name)
        # a file of 0.6 stays as it is if nothing takes its place, or if its node knows no other form
        plain = current if current is not None and not current.encrypted else None
        if plain is not None and (content is None or (older_nodes is not None and self._has(plain, content))):
            return with_content_of(file, plain)
        if older_nodes:
            raise Conflict(
                f'this changes a file of "{task.name}", which would be stored encrypted, and nodes of 0.6 cannot '
                f"fetch such files; upgrade {some_names(sorted(older_nodes))} first"
            )
        if file.secret:
            return replace(file, value_id=self._secret_id(file.secret))
        return replace(file, value_id=self._id(content, [each.value_id if each else "" for each in former]))

    def _id_of_secret(self, name: str) -> str:
        former_ids = [secret_ids(version).get(name, "") for version in self._versions]
        return self._id(self._submission.enclosure.secrets.get(name), former_ids)

    def _id(self, content: bytes | None, former_ids: list[str]) -> str:
        """`former_ids`: in each version, the newest first. "": it has no value."""
        current_id = former_ids[0] if former_ids else ""
        if content is None or (current_id and not self._may_compare):
            return current_id
        known_ids = dict.fromkeys(filter(None, former_ids)) if self._may_compare else ()
        same_ids = (
            value_id for value_id in known_ids if self._values.has_content(self._key, value_id, content)
        )
        return next(same_ids, "") or new_value_id(self._submission.context)

    def _plain_versions(self, group: TaskGroup, task: Task, file: Template) -> tuple[int, ...]:
        content = self._content(group, task, file)
        if content is None:
            recorded = self._versions[0].plain_files if self._versions else {}
            return recorded.get(plain_key(group.name, task.name, file), ())
        former = ((version, _counterpart(version, group, task, file)) for version in self._versions)
        return tuple(
            version.version
            for version, each in former
            if each
            and not each.encrypted
            and each.destination == file.destination
            and self._has(each, content)
        )

    def _has(self, plain: Template, content: bytes) -> bool:
        """Whether a template that is not encrypted writes this content."""
        item = item_of(plain)
        if item is None:
            return bool(plain.data) and plain_content(plain) == content
        return not self._may_compare or self._values.item(self._key[0], item) == content


def _counterpart(version: Job, group: TaskGroup, task: Task, file: Template) -> Template | None:
    """What writes the same secret or file for the task in that version."""
    earlier = version.task(group.name, task.name)
    for each in earlier.templates if earlier is not None else ():
        if secret_name(each) == file.secret and (file.secret or each.destination == file.destination):
            return each
    return None


def _older_nodes(submission: Submission) -> dict[str, set[str]]:
    """For each group that runs on nodes of 0.6, the names of those that are not lost."""
    state = submission.state
    by_group: dict[str, set[str]] = {}
    for alloc in state.alloc_outlines(*submission.job.key):
        node = None if alloc.terminal else state.node(alloc.node_id)
        if node is not None and node.feature_level < ENCRYPTED_SINCE:
            by_group.setdefault(alloc.task_group, set()).update(() if node.lost else (node.name,))
    return by_group

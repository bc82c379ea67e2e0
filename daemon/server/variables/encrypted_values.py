"""Seals, compares and opens the values of `encrypted_env`; daemon/model/releases/encrypted_env.py explains them."""

import base64
from collections.abc import Iterator
from contextlib import suppress
from functools import cache, partial

from daemon.model.errors import NotFound, Unavailable
from daemon.model.job import Job, Task
from daemon.model.releases.enclosure import Enclosure
from daemon.model.releases.encrypted_env import EncryptedValue, value_key
from daemon.model.releases.encrypted_files import Item, encrypted_files
from daemon.model.releases.env_overrides import without_overrides
from daemon.model.releases.recipes import Read, Values
from daemon.server.variables.encrypter import Encrypter
from daemon.state.state import State

_TABLE = "encrypted_values"


class EncryptedValues:
    """Every server can open values; only the leader seals them."""

    def __init__(self, state: State, encrypter: Encrypter) -> None:
        self._state = state
        self._encrypter = encrypter

    def of_task(self, namespace: str, job_id: str, task: Task) -> dict[str, str]:
        """By name. Only the task's node may get them. Raises: NotFound, Unavailable."""
        return Values(task, partial(self.open, namespace, job_id)).all()

    def reader(self, job: Job, enclosure: Enclosure) -> Read:
        """Of the values that the job has, and of those that an admitted version of it encloses."""
        stored = self._state.table(_TABLE)
        enclosed = _enclosed(job, enclosure)

        @cache
        def read(value_id: str) -> str:
            is_new = (
                value_id in enclosed and value_key(job.namespace, job.value_owner_id, value_id) not in stored
            )
            return enclosed[value_id] if is_new else self.open(job.namespace, job.value_owner_id, value_id)

        return read

    def is_same(self, job_key: tuple[str, str], value_id: str, value: str) -> bool:
        """Whether the job has this value under the id. A damaged one equals none, so that it can be replaced."""
        with suppress(NotFound, Unavailable):
            return self.open(*job_key, value_id) == value
        return False

    def sealed(self, job: Job, enclosure: Enclosure) -> tuple[EncryptedValue, ...]:
        """The values that an admitted job needs and the state lacks. Raises: Unavailable."""
        stored = self._state.table(_TABLE)
        return tuple(
            self.seal(job.namespace, job.value_owner_id, value_id, value)
            for value_id, value in _enclosed(job, enclosure).items()
            if value_key(job.namespace, job.value_owner_id, value_id) not in stored
        )

    def content(self, namespace: str, job_id: str, value_id: str) -> bytes:
        """That of an encrypted file. Raises: NotFound, Unavailable."""
        return base64.b64decode(self.open(namespace, job_id, value_id))

    def has_content(self, job_key: tuple[str, str], value_id: str, content: bytes) -> bool:
        return self.is_same(job_key, value_id, _text(content))

    def files_for_copy(self, job: Job, copy: Job, enclosure: Enclosure) -> tuple[EncryptedValue, ...]:
        """The contents of the files of a job's copy, as its own values. Raises: NotFound, Unavailable."""
        given = dict(_enclosed_files(copy, enclosure))
        value_ids = dict.fromkeys(file.value_id for _, _, file in encrypted_files(copy))
        texts = {id_: _text(given[id_]) if id_ in given else self.open(*job.key, id_) for id_ in value_ids}
        return tuple(self.seal(*copy.key, *pair) for pair in texts.items())

    def item(self, namespace: str, item: Item) -> bytes | None:
        """A secret that a project of 0.6 has in a variable; None: it is gone. Raises: Unavailable."""
        sealed = self._state.variables.get(namespace, item.path)
        text = self._encrypter.open(sealed).items.get(item.key) if sealed is not None else None
        with suppress(ValueError):
            if text is not None:
                return base64.b64decode(text) if item.is_base64 else text.encode()
        return None

    def seal(self, namespace: str, job_id: str, value_id: str, value: str) -> EncryptedValue:
        """Raises: Unavailable."""
        secret = self._encrypter.seal_secret(_TABLE, value_key(namespace, job_id, value_id), value)
        return EncryptedValue(namespace=namespace, job_id=job_id, id=value_id, secret=secret)

    def open(self, namespace: str, job_id: str, value_id: str) -> str:
        """Raises: NotFound, Unavailable."""
        key = value_key(namespace, job_id, value_id)
        row = self._state.table(_TABLE).get(key)
        if row is None:
            raise NotFound(f"the encrypted value {key} is gone; run the job's Compose file again")
        return self._encrypter.open_secret(_TABLE, key, row.secret)


def _enclosed_values(job: Job, enclosure: Enclosure) -> Iterator[tuple[str, str]]:
    """The values that came with an admitted job, each after its id."""
    plain = without_overrides(job) if enclosure.tasks else job
    for given in enclosure.tasks:
        if (task := plain.task(given.group, given.task)) is not None:
            for ids, values in ((task.encrypted_ids, given.values), (task.variables.ids, given.variables)):
                yield from ((ids[name], value) for name, value in values.items() if name in ids)


def _enclosed(job: Job, enclosure: Enclosure) -> dict[str, str]:
    """By id, all that came with an admitted job, as it is stored."""
    files = {value_id: _text(content) for value_id, content in _enclosed_files(job, enclosure)}
    return dict(_enclosed_values(job, enclosure)) | files


def _text(content: bytes) -> str:
    return base64.b64encode(content).decode()


def _enclosed_files(job: Job, enclosure: Enclosure) -> Iterator[tuple[str, bytes]]:
    """The contents that came with an admitted job, each after the id of its value."""
    sent = enclosure.sent_by_place()
    for group, task, file in encrypted_files(job):
        place = (group.name, task.name, file.destination)
        content = enclosure.secrets.get(file.secret) if file.secret else sent.get(place)
        if content is not None:
            yield file.value_id, content

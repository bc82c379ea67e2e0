"""The controller of the root keys: rotates them, and re-encrypts variables and other secrets with the newest one.

Theory: one pass reads the state and does what is missing, so that a crash at any point leaves nothing undone: the
first key is made, keys are wrapped with the wrapping keys of today, an old key gets a successor, and variables move to
the newest key. The one before it stays for as long again, because tokens that it has signed are still in use, and
beyond that while an allocation runs that may hold a longer-lived token of it. A scheduled successor is published an
hour before it signs; one that an operator asks for signs at once.
"""

import itertools
import logging
from collections.abc import Callable, Iterable, Iterator, Sequence

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, NotFound
from daemon.model.security.variable import RootKey
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.variables.encrypter import Encrypter
from daemon.state.commands.acl import SecretsReseal
from daemon.state.commands.variables import RootKeysPut, VariablesReseal
from daemon.state.state import State

log = logging.getLogger("encamp.variables")

#: the age at which a root key gets a successor.
AGE_NS = 30 * 24 * 3600 * NS_PER_S
#: how long a scheduled key is published before it signs: programs cache the public keys.
PUBLISH_NS = 3600 * NS_PER_S
INTERVAL_S = 3600.0
#: bytes of variables in one log entry.
_ENTRY_BYTES = 512 * 1024
_SECRETS_AT_ONCE = 512


class KeyRotation(Controller):
    """Creates, rotates and removes root keys."""

    work = "key rotation"
    log = log
    failure = "maintaining the root keys failed and will be retried"
    retry_s = 5.0

    def __init__(self, context: ServerContext, encrypter: Encrypter) -> None:
        super().__init__(context)
        self._encrypter = encrypter

    async def reconcile(self) -> float:
        """Do what is missing, once there are keys."""
        if self._context.state.variables.root_keys:
            await self.ensure_key()
            await self._reseal()
            await self._forget_unused()
        return INTERVAL_S

    async def ensure_key(self) -> None:
        """Make the first root key, or a successor of one that is old, and wrap all with today's wrapping keys."""
        try:
            await self._renew_keys(force_rotation=False)
        except Conflict:
            log.debug("the root keys were changed by somebody else, and are looked at again later")

    async def rotate(self) -> None:
        """Make a successor of the key in use; variables move to it soon after. Raises: Conflict."""
        await self._renew_keys(force_rotation=True)
        self.wake()

    async def _renew_keys(self, *, force_rotation: bool) -> None:
        """Wrap all keys anew, and add one if there is none, if the newest is old, or with `force_rotation`."""
        now_ns = self._context.clock.now_ns()
        keys = self._context.state.variables.root_keys
        after = [self._encrypter.wrapped_anew(key) for key in keys]
        if not keys or force_rotation or now_ns - keys[0].create_time_ns > AGE_NS:
            latest_ns = keys[0].create_time_ns if keys else 0
            signing, modulus = await in_thread(self._encrypter.make_signing)
            new = self._encrypter.new_key(max(now_ns, latest_ns + 1), signing, modulus)
            is_scheduled = bool(keys) and not force_rotation
            if is_scheduled:
                new = replace(new, signs_from_ns=new.create_time_ns + PUBLISH_NS)
            after.insert(0, new)
        await self._put(keys, after)

    async def remove(self, key_id: str) -> None:
        """Forget an old key: tokens that it has signed are invalid from now on.

        Raises: NotFound; Conflict, when it is in use.
        """
        keys = self._context.state.variables.root_keys
        if key_id not in {key.id for key in keys}:
            raise NotFound(f"there is no key {key_id!r}; `encamp operator root keyring list` lists them")
        if key_id == keys[0].id:
            raise Conflict(
                "this key is in use; `encamp operator root keyring rotate` replaces it; run that first"
            )
        # the second newest key may still be the one that signs, so without it the newest must sign at once
        newest = replace(keys[0], signs_from_ns=0) if key_id == keys[1].id else keys[0]
        await self._put(keys, [newest, *(key for key in keys[1:] if key.id != key_id)])

    async def _put(self, before: Sequence[RootKey], after: Sequence[RootKey]) -> None:
        if list(before) == list(after):
            return
        command = RootKeysPut(
            time_ns=self._context.clock.now_ns(),
            keys=tuple(after),
            before_index=self._context.state.variables.root_keys_index,
        )
        await self._context.propose(command)

    async def _reseal(self) -> None:
        """Re-encrypt the variables and secrets that an older key has encrypted."""
        state = self._context.state
        newest = state.variables.root_keys[0].id
        outdated = (each for each in state.variables.below("") if each.data and each.key_id != newest)
        for batch in _in_batches(outdated, lambda each: len(each.data)):
            sealed = tuple(self._encrypter.seal(self._encrypter.open(each)) for each in batch)
            command = VariablesReseal(time_ns=self._context.clock.now_ns(), variables=sealed)
            await self._context.propose(command)
        seal = self._encrypter.seal_secret
        open_ = self._encrypter.open_secret
        newest = state.variables.root_keys[0].id
        stale = [
            (table, key, secret) for table, key, secret in state.acl.secrets() if secret.key_id != newest
        ]
        for rows in _in_batches(stale, lambda row: len(row[2].data), _SECRETS_AT_ONCE):
            secrets = tuple(
                (table, key, old, seal(table, key, open_(table, key, old))) for table, key, old in rows
            )
            await self._context.propose(SecretsReseal(time_ns=self._context.clock.now_ns(), secrets=secrets))

    async def _forget_unused(self) -> None:
        """Remove the root keys that encrypt nothing, and whose tokens are no longer in use."""
        variables = self._context.state.variables
        keys = variables.root_keys
        used = {each.key_id for each in variables.below("")} | {keys[0].id}
        used |= {secret.key_id for _, _, secret in self._context.state.acl.secrets()}
        now_ns = self._context.clock.now_ns()
        for key, newer in itertools.pairwise(reversed(keys)):
            retired_ns = max(newer.create_time_ns, newer.signs_from_ns)
            if now_ns - retired_ns < AGE_NS or has_lasting_tokens(self._context.state, retired_ns):
                used.add(key.id)
        try:
            await self._put(keys, [key for key in keys if key.id in used])
        except Conflict:
            log.debug("an old root key is still needed")


def _in_batches[T](
    rows: Iterable[T], size_of: Callable[[T], int], most: int | None = None
) -> Iterator[list[T]]:
    """For one log entry each."""
    batch: list[T] = []
    size = 0
    for row in rows:
        batch.append(row)
        size += size_of(row)
        if size >= _ENTRY_BYTES or len(batch) == most:
            yield batch
            batch = []
            size = 0
    if batch:
        yield batch


def has_lasting_tokens(state: State, before_ns: int) -> bool:
    """Whether an allocation from before this time still runs with a token that outlasts AGE_NS. Pure."""
    for job in state.jobs():
        lasting = {
            (version.version, group.name)
            for version in state.job_versions(*job.key)
            for group in version.task_groups
            for task in group.tasks
            if any(not 0 < each.ttl_ns <= AGE_NS for each in task.identities)  # a TTL of 0 never expires
        }
        if lasting and any(
            (alloc.job_version, alloc.task_group) in lasting
            and not alloc.client_terminal
            and alloc.create_time_ns < before_ns
            for alloc in state.allocs_by_job(*job.key)
        ):
            return True
    return False


def shown(keys: Sequence[RootKey]) -> list[RootKey]:
    """The root keys without their ciphertext, for people."""
    return [replace(key, wrapped=dict.fromkeys(key.wrapped, b""), signing=b"") for key in keys]

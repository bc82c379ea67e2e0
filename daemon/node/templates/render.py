"""Renders the templates of one task, repeatedly, until all the data that they read is known.

Rendering runs in threads; the template language itself limits time and memory.
"""

import asyncio
import dataclasses
import hmac
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from types import MappingProxyType
from typing import Any, NamedTuple

from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.api.templates import Found, SourceKind
from daemon.config.interfaces import machine_interfaces
from daemon.model.errors import EncampError
from daemon.model.networking.consul import LocalAgent
from daemon.model.networking.service import ServiceInstance
from daemon.model.security.credentials import Secret
from daemon.model.security.variable import item_of_key
from daemon.model.template import Template
from daemon.node.disk.layout import AllocLayout
from daemon.node.runner.delivered import Delivered
from daemon.node.runner.hooks.base import HookError, TaskContext
from daemon.node.runner.taskconfig import Start
from daemon.node.services.loopback import substituted, substitutes
from daemon.node.templates.data import Data
from daemon.node.templates.files import read_file
from daemon.node.templates.secrets import VaultView
from daemon.node.templates.watcher import Key, Reader, secrets_in
from daemon.node.vault.core import Call
from daemon.template import envfile
from daemon.template.faults import TemplateFault, Waits
from daemon.template.render import Options, read, render
from daemon.template.sources import Interface
from plugins.driver import Capabilities
lazy from daemon.node.vault import session
lazy from daemon.node.vault.session import Session


def interfaces(host_ip: str) -> list[Interface]:
    """All addresses. The node's own one, `host_ip`, counts as that of the default route."""
    return [dataclasses.replace(each, is_default=each.address == host_ip) for each in machine_interfaces()]


#: how long data may be missing before an event says so.
REPORT_AFTER_S = 3.0
#: how long a task waits for data if it could restart without; and after a boot, when servers may be starting too.
RESTART_PATIENCE_S, BOOT_PATIENCE_S = 3.0, 8.0
#: how the template language names a missing dependency; `_KINDS` has the words for users.
_DEPENDENCY = re.compile(r"([a-z.]+)\(([^@]*)(?:@.*)?\)")
_KINDS = {
    "nomad.var.block": "variable",
    "nomad.var.list": "variables below",
    "kv.block": "key",
    "kv.list": "keys below",
}


class NoData(HookError):
    """Something that a template or a secret reads has not come in time."""


class RenderInputs(NamedTuple):
    """The inputs of a render, besides variables and services."""

    layout: AllocLayout
    task: str
    #: namespace, job, group, task and the policies of its `vault` block, which decide about its right to variables.
    reader: tuple[str, ...]
    region: str
    env: Mapping[str, str]
    now_ns: int
    #: as in `Delivered`; new keys are added to `keys`.
    seed: bytes
    keys: dict[str, str]
    interfaces: Callable[[], Sequence[Interface]]
    #: destinations of the templates that restart the task.
    restarting: frozenset[str]
    #: the names of its allocation's services, and the version of the job that has them.
    own_services: frozenset[str]
    job_version: int
    #: address of a service's instance -> the one at which this task reaches it.
    addresses: Mapping[str, str] = MappingProxyType({})
    #: destination -> the time to render it with, if that is not now.
    rendered_ns: Mapping[str, int] = MappingProxyType({})
    #: None: the task has no `vault` block.
    vault: VaultView | None = None
    #: None: the node does not serve Consul's names and API.
    consul: LocalAgent | None = None
    #: how long to wait for data before `NoData` is raised; None: for ever.
    patience_s: float | None = None


#: renders a template or reads a secret. Raises: Waits, HookError.
type Work[T] = Callable[[Data], T]


class _Outcome[T](NamedTuple):
    """The outcome of a `Work` with the data that is known so far."""

    #: None: something is missing or wrong.
    result: T | None
    asked: frozenset[Key]
    #: names of what does not exist yet.
    missing: Sequence[str] = ()
    error: HookError | None = None
    #: what it has asked of the task's Vault session.
    calls: frozenset[Call] = frozenset()


class Renderer:
    """Renders templates and reads secrets for the hooks of one task. Its errors may contain values of variables."""

    def __init__(self, context: TaskContext) -> None:
        self._context = context
        self._watcher = context.deps.watcher
        self._reader = Reader(context.placed().alloc.id, context.name)
        #: notified when the data that the task reads changes.
        self.changed = self._reader.changed
        self._own = OwnServices(self._reader.alloc_id)
        context.secret_sources.append(self.values)
        #: the keys that each template and secret read last. They stay subscribed, so that a restart needs no server.
        self._asked: dict[str, frozenset[Key]] = {}
        self._vault: Session | None = None
        if context.task.vault is not None:
            self._vault = context.shared(session.Session)
            self._vault.on_change = self.changed.notify

    def values(self) -> set[str]:
        """The values of all variables and secrets that the task reads."""
        return secrets_in(self._watcher.values(self._reader)) | (
            self._vault.values() if self._vault else set()
        )

    def close(self) -> None:
        """Stop watching the task's data. Idempotent."""
        self._watcher.subscribe(self._reader, frozenset())

    def resolve(
        self, capabilities: Capabilities, delivered: Delivered
    ) -> tuple[list[Template], RenderInputs]:
        """The task's templates with interpolated paths, and the inputs to render them with."""
        context, placed, node = self._context, self._context.placed(), self._context.deps.view()
        job, names = placed.job, context.interpolator(capabilities, delivered)
        templates = [
            replace(each, source=names.text(each.source), destination=names.text(each.destination))
            for each in context.task.templates
        ]
        reader = (placed.alloc.namespace, job.principal_id, placed.alloc.task_group, context.name)
        return templates, RenderInputs(
            layout=context.layout,
            task=context.name,
            reader=(*reader, *(context.task.vault.names if context.task.vault else ())),
            region=node.facts.region,
            env={**names.names(), **delivered.tokens},
            now_ns=context.deps.now_ns(),
            seed=delivered.seed,
            keys=delivered.keys,
            interfaces=lambda: interfaces(node.host_ip),
            restarting=frozenset(each.destination for each in templates if each.change_mode == "restart"),
            own_services=frozenset(names.text(each.name) for each in placed.group.all_services),
            job_version=job.version,
            consul=context.deps.consul(),
            addresses=substitutes(node.host_ip, placed.network.gateway if placed.network else ""),
        )

    async def texts(self, templates: Sequence[Template], inputs: RenderInputs) -> dict[str, str]:
        """Wait for the data of all templates, and return their texts by destination. Raises: HookError."""
        return await self._wait_for_all(_texts(templates, inputs), inputs)

    async def secrets(self, start: Start, patience_s: float | None) -> dict[str, str]:
        """Wait for the task's secrets, and return their values by `NAME.KEY`. Raises: HookError."""
        secrets = self._context.task.secrets
        _, inputs = self.resolve(start.capabilities, start.delivered)
        found = await self._wait_for_all(_secrets(secrets), inputs._replace(patience_s=patience_s))
        return {
            f"{secret.name}.{key}": value
            for secret, items in zip(secrets, found.values(), strict=True)
            for key, value in items.items()
        }

    async def try_texts(
        self, templates: Sequence[Template], inputs: RenderInputs, secrets: Sequence[Secret] = ()
    ) -> tuple[dict[str, str], str]:
        """The texts that can be rendered now, by destination, and why the others or the secrets fail."""
        texts = await self._converge(_texts(templates, inputs), inputs)
        items = await self._converge(_secrets(secrets), inputs)
        outcomes: list[_Outcome[Any]] = [*texts.values(), *items.values()]
        missing = list(dict.fromkeys(name for each in outcomes for name in each.missing))
        errors = [str(each.error) for each in outcomes if each.error is not None]
        why = errors[0] if errors else _missing_message(missing) if missing else ""
        return {path: each.result for path, each in texts.items() if each.result is not None}, why

    async def obstacle(self, capabilities: Capabilities) -> str:
        """Why a new allocation could not render the task's templates or read its secrets, or ""."""
        templates, inputs = self.resolve(capabilities, self._context.delivered)
        inputs = inputs._replace(patience_s=BOOT_PATIENCE_S)
        try:
            _, why = await self.try_texts(templates, inputs, self._context.task.secrets)
        except HookError as error:
            why = str(error)
        return why

    async def _wait_for_all[T](self, works: Mapping[str, Work[T]], inputs: RenderInputs) -> dict[str, T]:
        if self._context.knows_last_start:
            return await self._complete(works, inputs)
        async with Scope("start") as scope:
            scope.spawn(self._watcher.ask_any_server(self._reader), "stale reads")
            return await self._complete(works, inputs)

    async def _complete[T](self, works: Mapping[str, Work[T]], inputs: RenderInputs) -> dict[str, T]:
        reported: list[str] = []
        while True:
            seen = self.changed.value
            found = await self._converge(works, inputs)
            for each in found.values():
                if each.error is not None:
                    raise each.error
            missing = list(dict.fromkeys(name for each in found.values() for name in each.missing))
            if not missing:
                return {name: each.result for name, each in found.items() if each.result is not None}
            if inputs.patience_s is not None:
                raise NoData(_missing_message(missing))
            if not await self.changed.wait_past(
                seen, timeout_s=REPORT_AFTER_S if missing != reported else None
            ):
                reported = missing
                self._context.note_missing_input(_missing_message(reported))
                await self.changed.wait_past(seen)

    async def _converge[T](
        self, works: Mapping[str, Work[T]], inputs: RenderInputs
    ) -> dict[str, _Outcome[T]]:
        """Repeat the works until the servers have answered for every key that they read."""
        wait_s: float | None = inputs.patience_s or REPORT_AFTER_S
        while works:
            seen = self.changed.value
            known = {
                key: replace(found, instances=substituted(found.instances, inputs.addresses))
                for key, found in self._watcher.values(self._reader).items()
            }
            pinned = self._own.pinned(known, inputs.own_services, inputs.job_version)
            if self._vault is not None:
                inputs = inputs._replace(
                    vault=VaultView(self._vault.remote is not None, self._vault.answers())
                )
            found = await asyncio.to_thread(_render_pass, works, inputs, known, pinned)
            unknown = {key for each in found.values() for key in each.asked} - known.keys()
            for name, each in found.items():
                self._asked[name] = each.asked.union(self._asked.get(name, ()) if unknown else ())
            self._watcher.subscribe(self._reader, frozenset().union(*self._asked.values()))
            waits_for_vault = self._ask_vault(found, inputs, is_complete=not unknown)
            if not unknown and not waits_for_vault:
                return found
            if unknown & self._watcher.values(self._reader).keys():
                # another task has asked for it before
                continue
            if not await self.changed.wait_past(seen, timeout_s=wait_s):
                wait_s = None
                is_vault = not unknown and inputs.vault is not None and inputs.vault.is_real
                message = "Missing: a response from Vault" if is_vault else _missing_message(())
                if inputs.patience_s is not None:
                    raise NoData(message)
                self._context.note_missing_input(message)
        return {}

    def _ask_vault[T](
        self, found: Mapping[str, _Outcome[T]], inputs: RenderInputs, *, is_complete: bool
    ) -> bool:
        """Tell the session what the works have asked of it. True while it has not answered all of that."""
        if self._vault is None or inputs.vault is None:
            return False
        for name, each in found.items():
            self._vault.want(name, each.calls, is_complete=is_complete and each.result is not None)
        return any(call not in inputs.vault.answers for each in found.values() for call in each.calls)


def _texts(templates: Sequence[Template], inputs: RenderInputs) -> dict[str, Work[str]]:
    return {each.destination: partial(_text, each, inputs) for each in templates}


def _secrets(secrets: Sequence[Secret]) -> dict[str, Work[Mapping[str, str]]]:
    # no destination has this character
    return {f"\0{each.name}": partial(_items, each) for each in secrets}


def _render_pass[T](
    works: Mapping[str, Work[T]],
    inputs: RenderInputs,
    known: Mapping[Key, Found],
    pinned: Mapping[Key, Found],
) -> dict[str, _Outcome[T]]:
    found: dict[str, _Outcome[T]] = {}
    for name, work in works.items():
        data = Data(
            pinned if name in inputs.restarting else known,
            env=inputs.env,
            now=datetime.fromtimestamp(inputs.rendered_ns.get(name, inputs.now_ns) / 1e9, UTC),
            seed=hmac.digest(inputs.seed, name.encode(), "sha256"),
            keys=inputs.keys,
            namespace=inputs.reader[0],
            region=inputs.region,
            reader=inputs.reader,
            read_file=lambda path: read_file(inputs.layout, inputs.task, path),
            interfaces=inputs.interfaces,
            vault=inputs.vault,
            consul=inputs.consul,
        )
        try:
            found[name] = _Outcome(work(data), frozenset(data.asked))
        except Waits as waits:
            missing = [_missing(each, data.refused, data.of_vault.reasons) for each in waits.names]
            found[name] = _Outcome(None, frozenset(data.asked), missing)
        except HookError as error:
            found[name] = _Outcome(None, frozenset(data.asked), error=error)
        found[name] = found[name]._replace(calls=frozenset(data.of_vault.calls))
    return found


def _items(secret: Secret, data: Data) -> Mapping[str, str]:
    """The items of a secret. Raises: Waits, HookError."""
    path = secret.path.strip("/")
    if secret.provider == "vault":
        try:
            items = data.of_vault.items(path, secret.config.engine if secret.config else "")
        except (ValueError, EncampError) as error:
            raise HookError(f'the secret "{secret.name}": {error}', recoverable=False) from None
        if items is None:
            raise Waits([f"vault.read({path})"])
        return items
    namespace = secret.namespace(data.namespace)
    found = data.variable(path, namespace, data.region)
    if found is None:
        raise Waits([f"nomad.var.block({path if namespace == data.namespace else f'{path}@{namespace}'})"])
    return found


def _text(template: Template, inputs: RenderInputs, data: Data) -> str:
    """One text. Raises: Waits, HookError."""
    name = template.source or template.destination
    source = template.data
    try:
        if template.source:
            source = read_file(inputs.layout, inputs.task, template.source)
        options = Options(
            left=template.left_delimiter,
            right=template.right_delimiter,
            strict=template.error_on_missing_key,
            awaits_items=template.is_project_secret,
        )
        tree = read(source, options)
    except TemplateFault as fault:
        raise HookError(fault.explain(source, name), recoverable=False) from None
    except (OSError, EncampError) as error:
        raise HookError(f"the template {name} cannot be read: {error}") from None
    try:
        text = render(tree, data, options)
    except TemplateFault as fault:
        raise HookError(fault.explain(source, name)) from None
    except (OSError, EncampError) as error:
        raise HookError(f"the template {name}: {error}") from None
    try:
        if template.env:
            envfile.parse(text)
    except TemplateFault as fault:
        # the line itself is not shown: it may have a secret, in a form that is not recognised
        where = f"{template.destination}, line {fault.line(text)} of the rendered text"
        raise HookError(f"{where}: {fault.message}") from None
    return text


def _missing(name: str, refused: Collection[str], reasons: Mapping[str, str] = MappingProxyType({})) -> str:
    """Describes a missing dependency to users. `reasons`: why secrets are missing, by their paths."""
    if name.startswith("vault."):
        path = name.partition("(")[2].removesuffix(")")
        return f"secret {path} ({reasons.get(path, '')})"
    found = _DEPENDENCY.fullmatch(name)
    if found is None:
        return name
    kind, named = _KINDS.get(found[1], found[1]), found[2]
    path, notes = named, []
    if kind == "key":
        path, item = item_of_key(named)
        notes.append(f"the item {item} of the variable {path}")
    if path in refused:
        notes.append("it exists, but this job may not read it: `encamp var put -job` allows that")
    return f"{kind} {named} ({'; '.join(notes)})" if notes else f"{kind} {named}"


def _missing_message(names: Collection[str]) -> str:
    """The message that names up to three missing dependencies."""
    shown = list(names)[:3]
    more = f", and {len(names) - len(shown)} more" if len(names) > len(shown) else ""
    return "Missing: " + (", ".join(shown) + more if shown else "a response from the servers")


# Pins the services of a task's own allocation in the data of templates that restart the task.
#
# Theory: a restart deregisters the task's services for a moment. That would change a template that lists them, which
# would restart the task again, for ever. So such a template keeps seeing them once they have been healthy.


class OwnServices:
    """The pinned services of one allocation."""

    def __init__(self, alloc_id: str) -> None:
        self._alloc_id = alloc_id
        self._version = -1
        #: service name -> id -> the instance when it was last healthy.
        self._instances: dict[str, dict[str, ServiceInstance]] = {}
        self._tags: dict[str, tuple[str, ...]] = {}

    def pinned(self, known: Mapping[Key, Found], names: Collection[str], version: int) -> dict[Key, Found]:
        """The data with the pinned services added. `names`: the allocation's services in this version of the job."""
        if version != self._version:
            self._version, self._instances, self._tags = version, {}, {}
        found = dict(known)
        for key, each in known.items():
            if key.kind == SourceKind.SERVICE:
                found[key] = self._with_instances(key.name, each)
            elif key.kind == SourceKind.SERVICES:
                self._tags.update({name: each.tags[name] for name in names if name in each.tags})
                found[key] = replace(each, tags={**each.tags, **self._tags})
        return found

    def _with_instances(self, name: str, found: Found) -> Found:
        for each in found.instances:
            if each.alloc_id == self._alloc_id and each.is_usable:
                self._instances.setdefault(name, {})[each.id] = each
        if name not in self._instances:
            return found
        by_id = {each.id: each for each in found.instances} | self._instances[name]
        return replace(found, instances=tuple(by_id[id_] for id_ in sorted(by_id)))

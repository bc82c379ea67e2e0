"""Renders the templates of one task, as often as it takes until all that they ask for is known. Blocking parts run in
threads; the language itself has limits for time and memory.
"""

from __future__ import annotations

import asyncio
import hmac
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from types import MappingProxyType
from typing import Any, Generic, NamedTuple, TypeVar

from msgspec.structs import replace

from daemon.api.templates import Found
from daemon.model.errors import EncampError
from daemon.model.template import Secret, Template
from daemon.model.variable import item_of_key, path_of_secret
from daemon.node.disk.layout import AllocLayout
from daemon.node.services.loopback import substituted
from daemon.node.templates.data import Data
from daemon.node.templates.files import read_file
from daemon.node.templates.own_services import OwnServices
from daemon.node.templates.watcher import Key, Reader, Watcher, secrets_in
from daemon.template import envfile
from daemon.template.faults import TemplateFault, Waits
from daemon.template.render import Options, read, render
from daemon.template.sources import Interface

T = TypeVar("T")

#: how long data may be missing before an event says so.
PATIENCE_S = 3.0
#: how the language names what is missing, and how people do.
_LACKS = re.compile(r"([a-z.]+)\(([^@]*)(?:@.*)?\)")
_KINDS = {
    "nomad.var.block": "variable",
    "nomad.var.list": "variables below",
    "kv.block": "key",
    "kv.list": "keys below",
    "vault.read": "secret",
}


class TemplateTrouble(Exception):
    """A template cannot be rendered. `is_final`: other data would not help."""

    def __init__(self, message: str, *, is_final: bool) -> None:
        super().__init__(message)
        self.is_final = is_final


class Surroundings(NamedTuple):
    """What templates know of their task, besides variables and services."""

    layout: AllocLayout
    task: str
    #: (namespace, job, group, task), whose rights count for variables.
    reader: tuple[str, ...]
    region: str
    env: Mapping[str, str]
    now_ns: int
    #: as in `Given`; new keys are added to `keys`.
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


#: makes something of the data. Raises: Waits, TemplateTrouble.
Work = Callable[[Data], T]


class _Made(NamedTuple, Generic[T]):
    """What was made of the data that is known."""

    #: None: something is missing or wrong.
    result: T | None
    asked: frozenset[Key]
    #: names of what does not exist yet.
    missing: Sequence[str] = ()
    trouble: TemplateTrouble | None = None


class Renderer:
    """Owned by a task. `tell` adds an event to it. Its errors may contain values of variables."""

    def __init__(self, feed: Watcher, reader: Reader, tell: Callable[[str], None]) -> None:
        self._feed = feed
        self._reader = reader
        self._tell = tell
        self._own = OwnServices(reader.alloc_id)
        #: what each template and secret has read last. All of it stays known, so that the next start needs no server.
        self._asked: dict[str, frozenset[Key]] = {}

    def values(self) -> set[str]:
        """The values of all variables that the task reads."""
        return secrets_in(self._feed.values(self._reader))

    async def texts(self, templates: Sequence[Template], around: Surroundings) -> dict[str, str]:
        """The texts of all templates by destination, once everything is there. Raises: TemplateTrouble."""
        return await self._gather(_texts(templates, around), around)

    async def secrets(self, secrets: Sequence[Secret], around: Surroundings) -> dict[str, str]:
        """All values by `NAME.KEY`, once everything is there. Raises: TemplateTrouble."""
        found = await self._gather(_secrets(secrets), around)
        return {
            f"{secret.name}.{key}": value
            for secret, items in zip(secrets, found.values(), strict=True)
            for key, value in items.items()
        }

    async def possible(
        self, templates: Sequence[Template], around: Surroundings, secrets: Sequence[Secret] = ()
    ) -> tuple[dict[str, str], str]:
        """The texts that can be made now, by destination, and what is wrong with the others or with the secrets."""
        texts = await self._settle(_texts(templates, around), around)
        items = await self._settle(_secrets(secrets), around)
        made: list[_Made[Any]] = [*texts.values(), *items.values()]
        missing = list(dict.fromkeys(name for each in made for name in each.missing))
        troubles = [str(each.trouble) for each in made if each.trouble is not None]
        why = troubles[0] if troubles else missing_words(missing) if missing else ""
        return {path: each.result for path, each in texts.items() if each.result is not None}, why

    async def _gather(self, works: Mapping[str, Work[T]], around: Surroundings) -> dict[str, T]:
        told: list[str] = []
        while True:
            seen = self._reader.changed.value
            found = await self._settle(works, around)
            for each in found.values():
                if each.trouble is not None:
                    raise each.trouble
            missing = list(dict.fromkeys(name for each in found.values() for name in each.missing))
            if not missing:
                return {name: each.result for name, each in found.items() if each.result is not None}
            if not await self._reader.changed.wait_past(
                seen, timeout_s=PATIENCE_S if missing != told else None
            ):
                told = missing
                self._tell(missing_words(told))
                await self._reader.changed.wait_past(seen)

    async def _settle(self, works: Mapping[str, Work[T]], around: Surroundings) -> dict[str, _Made[T]]:
        """Do the works again and again, until the servers have answered all that they ask for."""
        wait_s: float | None = PATIENCE_S
        while works:
            seen = self._reader.changed.value
            known = {
                key: replace(found, instances=substituted(found.instances, around.addresses))
                for key, found in self._feed.values(self._reader).items()
            }
            steady = self._own.steady(known, around.own_services, around.job_version)
            found = await asyncio.to_thread(_pass, works, around, known, steady)
            unknown = {key for each in found.values() for key in each.asked} - known.keys()
            for name, each in found.items():
                self._asked[name] = each.asked.union(self._asked.get(name, ()) if unknown else ())
            self._feed.read(self._reader, frozenset().union(*self._asked.values()))
            if not unknown:
                return found
            if unknown & self._feed.values(self._reader).keys():
                # another task has asked for it before
                continue
            if not await self._reader.changed.wait_past(seen, timeout_s=wait_s):
                wait_s = None
                self._tell(missing_words(()))
        return {}


def _texts(templates: Sequence[Template], around: Surroundings) -> dict[str, Work[str]]:
    return {each.destination: partial(_text, each, around) for each in templates}


def _secrets(secrets: Sequence[Secret]) -> dict[str, Work[Mapping[str, str]]]:
    # no destination has this character
    return {f"\0{each.name}": partial(_items, each) for each in secrets}


def _pass(
    works: Mapping[str, Work[T]],
    around: Surroundings,
    known: Mapping[Key, Found],
    steady: Mapping[Key, Found],
) -> dict[str, _Made[T]]:
    found: dict[str, _Made[T]] = {}
    for name, work in works.items():
        data = Data(
            steady if name in around.restarting else known,
            env=around.env,
            now=datetime.fromtimestamp(around.rendered_ns.get(name, around.now_ns) / 1e9, UTC),
            seed=hmac.digest(around.seed, name.encode(), "sha256"),
            keys=around.keys,
            namespace=around.reader[0],
            region=around.region,
            reader=around.reader,
            read_file=lambda path: read_file(around.layout, around.task, path),
            interfaces=around.interfaces,
        )
        try:
            found[name] = _Made(work(data), frozenset(data.asked))
        except Waits as waits:
            missing = [_missing(each, data.refused) for each in waits.names]
            found[name] = _Made(None, frozenset(data.asked), missing)
        except TemplateTrouble as error:
            found[name] = _Made(None, frozenset(data.asked), trouble=error)
    return found


def _items(secret: Secret, data: Data) -> Mapping[str, str]:
    """The items of a secret. Raises: Waits."""
    path = secret.path.strip("/")
    found = data.variable(path, data.namespace, data.region)
    if found is None:
        raise Waits([f"nomad.var.block({path})"])
    return found


def _text(template: Template, around: Surroundings, data: Data) -> str:
    """One text. Raises: Waits, TemplateTrouble."""
    name = template.source or template.destination
    source = template.data
    try:
        if template.source:
            source = read_file(around.layout, around.task, template.source)
        options = Options(
            left=template.left_delimiter, right=template.right_delimiter, strict=template.error_on_missing_key
        )
        tree = read(source, options)
    except TemplateFault as fault:
        raise TemplateTrouble(fault.explain(source, name), is_final=True) from None
    except (OSError, EncampError) as error:
        raise TemplateTrouble(f"the template {name} cannot be read: {error}", is_final=False) from None
    try:
        text = render(tree, data, options)
    except TemplateFault as fault:
        raise TemplateTrouble(fault.explain(source, name), is_final=False) from None
    except (OSError, EncampError) as error:
        raise TemplateTrouble(f"the template {name}: {error}", is_final=False) from None
    try:
        if template.env:
            envfile.parse(text)
    except TemplateFault as fault:
        # the line itself is not shown: it may have a secret, in a form that is not recognised
        where = f"{template.destination}, line {fault.line(text)} of the rendered text"
        raise TemplateTrouble(f"{where}: {fault.message}", is_final=False) from None
    return text


def _missing(name: str, refused: Collection[str]) -> str:
    """A thing that a template waits for, in words."""
    found = _LACKS.fullmatch(name)
    if found is None:
        return name
    kind, named = _KINDS.get(found[1], found[1]), found[2]
    path, notes = named, []
    if kind == "key":
        path, item = item_of_key(named)
        notes.append(f"the item {item} of the variable {path}")
    elif kind == "secret":
        path = path_of_secret(named)
        notes.append(f"the variable {path}")
    if path in refused:
        notes.append("it exists, but this job may not read it: `encamp var put -job` allows that")
    return f"{kind} {named} ({'; '.join(notes)})" if notes else f"{kind} {named}"


def missing_words(names: Collection[str]) -> str:
    """Says what a task waits for: three names at most."""
    shown = list(names)[:3]
    more = f", and {len(names) - len(shown)} more" if len(names) > len(shown) else ""
    return f"Missing: {', '.join(shown)}{more}" if shown else "Missing: an answer of the servers"

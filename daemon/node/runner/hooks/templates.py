"""TemplateHook: the templates of one task: rendered before each start, then followed while the task runs.

Theory: only a text that differs from the last one is written. The task is told when a file differs from the one that it
knows of, so a change is not lost if the agent ends in between. All changes within a moment become one: a restart makes
the new files known anyway, so signals and scripts are left out. An error or a source that is away never ends a task
that runs: that file stays as it is, an event tells, and the task is not restarted while it could not start again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput
from daemon.model.job import Task
from daemon.model.task_paths import CHROOT_DRIVERS
from daemon.model.template import Template
from daemon.node.disk.layout import AllocLayout
from daemon.node.drivers.remote import RemoteDriver
from daemon.node.runner import delivered, task_events
from daemon.node.runner import inputs as i
from daemon.node.runner.delivered import Delivered
from daemon.node.runner.deps import RunnerDeps
from daemon.node.runner.hooks.change_notify import ChangeNotifier
from daemon.node.runner.hooks.identity import IdentityHook
from daemon.node.runner.taskconfig import Placed, Rendered, environment_of, task_user
from daemon.node.services.loopback import substitutes
from daemon.node.templates import files
from daemon.node.templates.machine import interfaces
from daemon.node.templates.render import Renderer, Surroundings, TemplateTrouble
from daemon.node.templates.watcher import Reader
from daemon.template.envfile import parse
from daemon.template.render import TIMED
from plugins.driver import Capabilities, DriverError

_QUIET_NS, _QUIET_MAX_NS = NS_PER_S, 10 * NS_PER_S
#: until a file that could not be written is tried again.
_AGAIN_S = 10.0


class TemplateHook:
    """Owned by the task's hand. `feed` gives inputs to the allocation's core."""

    def __init__(
        self,
        name: str,
        *,
        placed: Callable[[], Placed],
        layout: AllocLayout,
        deps: RunnerDeps,
        feed: Callable[[i.AllocInput], None],
        scope: Scope,
    ) -> None:
        self._name = name
        self._placed = placed
        self._layout = layout
        self._deps = deps
        self._feed = feed
        self._scope = scope
        self._reader = Reader(placed().alloc.id, name)
        self._renderer = Renderer(deps.sources, self._reader, self._tell)
        sign = partial(deps.sources.tokens, placed().alloc.id, name)
        self._identities = IdentityHook(layout, name, sign, deps.random_, deps.now_ns)
        self._loops: list[asyncio.Task[None]] = []
        #: files that were written while their marks could not be stored: what they hold is not known.
        self._unmarked: set[str] = set()
        task = self._task
        self._gets_any = bool(task.templates or task.secrets or task.identities)
        kept = delivered.load(layout, name) if self._gets_any else None
        self._given = kept or Delivered()
        #: false after a reboot, until the task starts again.
        self.knows_secrets = kept is not None or not self._gets_any

    @property
    def _task(self) -> Task:
        return self._placed().task(self._name)

    @property
    def rendered(self) -> Rendered:
        """What the configuration of the task's last start has got."""
        return Rendered(env={**self._given.tokens, **self._given.env}, secrets=self._given.secrets)

    @property
    def env(self) -> Mapping[str, str]:
        """The variables that its templates have set at the task's last start."""
        return self._given.env

    @property
    def has_secrets(self) -> bool:
        """Whether there is something to black out."""
        return bool(self._given.first or self._given.later)

    def redact(self, text: str) -> str:
        """The text without the task's tokens, and without the values of variables that it reads or has read."""
        return delivered.black_out(text, (*self._given.first, *self._given.later, *self._renderer.values()))

    def _tell(self, text: str) -> None:
        event = task_events.template_note(self._deps.now_ns(), self.redact(text))
        self._feed(i.ForTask(task=self._name, input=i.Note(event=event)))

    def _save(self) -> None:
        delivered.save(self._layout, self._name, self._given)

    # before a start

    async def credentials(self, capabilities: Capabilities) -> Delivered:
        """Get the tokens and secrets for a start, and write the tokens' files. Raises: TemplateTrouble."""
        task, fresh = self._task, Delivered(seed=self._given.seed, keys=self._given.keys)
        if self._gets_any:
            owner = await self._owner(capabilities)
            tokens = await self._identities.renew(task.identities, owner, fresh.renew_ns, is_start=True)
            fresh.first = list(tokens.values())
            fresh.tokens = {each.variable: tokens[each.name] for each in task.identities if each.env}
            fresh.secrets = await self._renderer.secrets(task.secrets, self._resolved(capabilities, fresh)[1])
        return fresh

    async def prepare(self, capabilities: Capabilities, fresh: Delivered) -> None:
        """Write all templates, and wait for what they need. `fresh` comes from `credentials`.

        Raises: TemplateTrouble, OSError, DriverError.
        """
        if not self._gets_any:
            return
        owner = await self._owner(capabilities)
        templates, around = self._resolved(capabilities, fresh)
        texts = await self._renderer.texts(templates, around)
        for template in templates:
            if template.env:
                fresh.env.update(parse(texts[template.destination]))
        fresh.first += self._renderer.values()
        fresh.rendered_ns = dict.fromkeys(texts, around.now_ns)
        fresh.told = await asyncio.to_thread(self._write, templates, texts, owner, is_start=True)
        self._given, self.knows_secrets = fresh, True
        self._save()

    async def _owner(self, capabilities: Capabilities) -> files.Owner | None:
        """Who reads the task's files; None: an image chooses its user itself. Raises: TemplateTrouble."""
        task, disk = self._task, self._deps.disk
        is_on_host = capabilities.fs_isolation == "none"
        if not is_on_host and task.driver not in CHROOT_DRIVERS:
            return None
        user = task_user(
            self._placed(), task, layout=self._layout, node=self._deps.view(), capabilities=capabilities
        )
        try:
            return await asyncio.to_thread(disk.owner, self._layout, user, is_isolated=not is_on_host)
        except (OSError, LookupError, DriverError) as error:
            raise TemplateTrouble(f"the task's files have no owner: {error}", is_final=False) from None

    def _resolved(self, capabilities: Capabilities, got: Delivered) -> tuple[list[Template], Surroundings]:
        """The templates with their variables filled in, and what they know of the task."""
        placed, node, task = self._placed(), self._deps.view(), self._task
        _, names = environment_of(
            placed, task, layout=self._layout, node=node, capabilities=capabilities, secrets=got.secrets
        )
        job = placed.job
        templates = [
            replace(each, source=names.text(each.source), destination=names.text(each.destination))
            for each in task.templates
        ]
        around = Surroundings(
            layout=self._layout,
            task=self._name,
            reader=(placed.alloc.namespace, job.parent_id or job.id, placed.alloc.task_group, self._name),
            region=node.facts.region,
            env={**names.names(), **got.tokens},
            now_ns=self._deps.now_ns(),
            seed=got.seed,
            keys=got.keys,
            interfaces=lambda: interfaces(node.host_ip),
            restarting=frozenset(each.destination for each in templates if each.change_mode == "restart"),
            own_services=frozenset(names.text(each.name) for each in placed.group.all_services),
            job_version=job.version,
            addresses=substitutes(node.host_ip, placed.network.gateway if placed.network else ""),
        )
        return templates, around

    def _write(
        self,
        templates: Sequence[Template],
        texts: Mapping[str, str],
        owner: files.Owner | None,
        *,
        is_start: bool,
    ) -> dict[str, str]:
        """Write the texts that differ from the last time. Returns the marks of all files. Raises: TemplateTrouble."""
        before = files.read_marks(self._layout, self._name)
        marks = dict(before)
        policy = self._task.restart_policy or self._placed().group.restart_policy
        path = ""
        try:
            for template in templates:
                path = template.destination
                if path not in texts:
                    continue
                fresh = files.mark(texts[path])
                is_old = marks.get(path) == fresh and files.exists(self._layout, self._name, path)
                if not is_old or path in self._unmarked or (is_start and policy.render_templates):
                    files.write_file(self._layout, self._name, path, texts[path], template, owner)
                    self._unmarked.add(path)
                    marks[path] = fresh
            if marks != before:
                files.write_marks(self._layout, self._name, marks)
        except (OSError, InvalidInput) as error:
            raise TemplateTrouble(f"{path} cannot be written: {error}", is_final=False) from None
        self._unmarked.difference_update(texts)
        return marks

    # while it runs

    def follow(self, driver: RemoteDriver, task_id: str, *, is_new: bool) -> None:
        """Follow changes for an attempt that runs. `is_new`: it was just started."""
        self.rest()
        teller = ChangeNotifier(
            self._name, driver, task_id, tell=self._tell, feed=self._feed, now_ns=self._deps.now_ns
        )
        if self._task.templates:
            work = self._follow(driver.capabilities, teller, is_new=is_new)
            self._loops.append(self._scope.spawn(work, f"{self._name}/templates"))
        if any(each.ttl_ns for each in self._task.identities):
            work = self._renew(driver.capabilities, teller)
            self._loops.append(self._scope.spawn(work, f"{self._name}/identities"))

    def rest(self) -> None:
        """Stop following. What the templates read stays known for the next start."""
        while self._loops:
            self._loops.pop().cancel()

    def close(self) -> None:
        """The allocation is over."""
        self.rest()
        self._deps.sources.leave(self._reader)

    async def _follow(self, capabilities: Capabilities, teller: ChangeNotifier, *, is_new: bool) -> None:
        if is_new:
            await teller.run_scripts(
                each
                for each in self._task.templates
                if each.change_script and each.change_script.run_on_first_render
            )
        if not self._given.told:
            self._given.told = await asyncio.to_thread(files.read_marks, self._layout, self._name)
        said = ""
        while not all(each.once for each in self._task.templates):
            seen, again_s = self._reader.changed.value, None
            try:
                problem = await self._change(capabilities, teller)
            except TemplateTrouble as error:
                # nothing wakes us when a full disk has space again
                problem, again_s = f"The last files stay in place: {error}", _AGAIN_S
            if problem and problem != said:
                self._tell(problem)
            said = problem
            await self._reader.changed.wait_past(seen, timeout_s=again_s)
            await self._quiet()

    async def _change(self, capabilities: Capabilities, teller: ChangeNotifier) -> str:
        """Write what is new, and tell the task. Returns what is wrong, for an event. Raises: TemplateTrouble."""
        due, marks, problem = await self._refresh(capabilities)
        if not due:
            return problem
        await asyncio.sleep(self._deps.random_.random() * max(each.splay_ns for each in due) / NS_PER_S)
        has_turn = not problem and _needs_turn(due)
        if has_turn:
            await self._deps.sources.turn(self._placed().alloc.id)
        # what has changed meanwhile belongs to the same change
        due, marks, problem = await self._refresh(capabilities)
        if not problem and _needs_turn(due) and not has_turn:
            return await self._change(capabilities, teller)
        restarts = any(each.change_mode == "restart" for each in due)
        if restarts and not problem:
            problem = await self._hindrance(capabilities)
        if restarts and not problem:
            root = f"{self._layout.root}/"
            named = ", ".join(each.destination.removeprefix(root) for each in due)
            self._feed(i.RestartTasks(task=self._name, reason=f"Its templates have changed: {named}"))
        else:
            due = [each for each in due if each.change_mode != "restart"]
            for signal in dict.fromkeys(each.change_signal for each in due if each.change_mode == "signal"):
                await teller.signal(signal, "Its templates have changed")
            await teller.run_scripts(each for each in due if each.change_mode == "script")
        self._given.told.update({each.destination: marks[each.destination] for each in due})
        self._save()
        return problem

    async def _refresh(self, capabilities: Capabilities) -> tuple[list[Template], dict[str, str], str]:
        """Write the files that can be rendered.

        Returns the templates of which the task must be told, the marks of all files, and why some stay as they are.
        """
        got = self._given
        templates, around = self._resolved(capabilities, got)
        templates = [each for each in templates if not each.once]
        # the time alone is no change, or a template that shows it would restart its task again and again
        texts, why = await self._renderer.possible(templates, around._replace(rendered_ns=got.rendered_ns))
        marks = await asyncio.to_thread(files.read_marks, self._layout, self._name)
        new = {path for path, text in texts.items() if files.mark(text) != marks.get(path)}
        new |= self._unmarked & texts.keys()
        timed = [each for each in templates if each.destination in new and _may_show_time(each)]
        if timed:
            texts.update((await self._renderer.possible(timed, around))[0])
        if new:
            got.rendered_ns.update(dict.fromkeys(new, around.now_ns))
            got.add(self._renderer.values())
            self._save()
            owner = await self._owner(capabilities)
            marks = await asyncio.to_thread(self._write, templates, texts, owner, is_start=False)
        due = [
            each
            for each in templates
            if each.change_mode != "noop" and marks.get(each.destination) != got.told.get(each.destination)
        ]
        return due, marks, why and f"The last files stay in place: {why}"

    async def _hindrance(self, capabilities: Capabilities) -> str:
        """Why the task could not start again, for what only a start reads; "": it could."""
        templates, around = self._resolved(capabilities, self._given)
        once = [each for each in templates if each.once]
        _, why = await self._renderer.possible(once, around, self._task.secrets)
        return why and f"It is not restarted for its new files, because it could not start: {why}"

    async def _quiet(self) -> None:
        """Return when the data has not changed for a moment, or has changed for too long."""
        waits = [each.wait for each in self._task.templates if each.wait is not None]
        quiet_ns = max((each.min_ns for each in waits), default=_QUIET_NS)
        most_ns = max((each.max_ns or 4 * each.min_ns for each in waits), default=_QUIET_MAX_NS)
        until = asyncio.get_running_loop().time() + most_ns / NS_PER_S
        while (left := until - asyncio.get_running_loop().time()) > 0:
            seen = self._reader.changed.value
            if not await self._reader.changed.wait_past(seen, timeout_s=min(left, quiet_ns / NS_PER_S)):
                return

    async def _renew(self, capabilities: Capabilities, teller: ChangeNotifier) -> None:
        """Renew tokens before they expire."""
        got, why = self._given, "Its identity was renewed"
        while True:
            due = await self._identities.due(self._task.identities, got.renew_ns)
            try:
                tokens = await self._identities.renew(due, await self._owner(capabilities), got.renew_ns)
            except TemplateTrouble as error:
                self._tell(str(error))
                await asyncio.sleep(_AGAIN_S)
                continue
            got.add(tokens.values())
            self._save()
            if any(each.change_mode == "restart" for each in due):
                self._feed(i.RestartTasks(task=self._name, reason=why))
            for each in due:
                if each.change_mode == "signal":
                    await teller.signal(each.change_signal, why)


def _needs_turn(due: Sequence[Template]) -> bool:
    return any(each.rolling and each.change_mode == "restart" for each in due)


def _may_show_time(template: Template) -> bool:
    return bool(template.source) or any(name in template.data for name in TIMED)

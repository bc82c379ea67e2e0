"""The task hook for templates: renders them before each start, and again when their data changes.

Theory: a file is written only if its text has changed. The task is notified when a file's digest differs from the one
of its last notification, so no change is lost if the agent exits in between. Simultaneous changes are merged: a restart
makes signals and scripts unnecessary. A render error or missing data never ends a running task: the file stays as it
is, an event reports the problem, and the task is not restarted while its start would fail. If it
restarts for another reason, it does so with the files that it has.

Not here: how long a change is delayed (`daemon/node/templates/pacing.py`).
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from daemon.model.errors import InvalidInput
from daemon.model.template import Template
from daemon.node.runner.hooks.base import HookError, Running, TaskContext, TaskHook
from daemon.node.runner.hooks.change_notify import run_scripts, send_signal
from daemon.node.runner.hooks.fetching import fetch_values
from daemon.node.runner.taskconfig import Start
from daemon.node.templates import files, pacing
from daemon.node.templates.render import BOOT_PATIENCE_S, RESTART_PATIENCE_S, Renderer
from daemon.template.constants import text_of
from daemon.template.envfile import parse
from daemon.template.render import TIMED
from plugins.driver import Capabilities

#: interval of retries when a file cannot be written.
_RETRY_S = 10.0


class _Previous(NamedTuple):
    """The files of an earlier render, and the environment variables in them."""

    digests: dict[str, str]
    env: dict[str, str]


class TemplateHook(TaskHook):
    """Renders the templates of one task, and applies their `change_mode`."""

    def __init__(self, context: TaskContext) -> None:
        super().__init__(context)
        self._renderer = context.shared(Renderer)
        #: files that were written but whose digests could not be stored, so that their content is unknown.
        self._dirty: set[str] = set()

    async def prestart(self, start: Start) -> None:
        """Wait for the data of all templates, and write them."""
        delivered = start.delivered
        owner = await self.context.owner(start.capabilities)
        templates, inputs = self._renderer.resolve(start.capabilities, delivered)
        await self._write_encrypted([each for each in templates if each.encrypted], owner, start)
        templates = [each for each in templates if not each.encrypted]
        previous = await asyncio.to_thread(self._previous_files, templates)
        if previous is not None:
            patience_s = RESTART_PATIENCE_S if self.context.knows_last_start else BOOT_PATIENCE_S
            inputs = inputs._replace(patience_s=patience_s)
        try:
            texts = await self._renderer.texts(templates, inputs)
        except HookError as error:
            if previous is None or not error.recoverable:
                raise
            self.context.note(f"The task starts with its previously rendered files. {error}")
            self._reuse(previous, start)
            return
        for template in templates:
            if template.env:
                rendered = parse(texts[template.destination])
                # `encamp env set` overrides a template, too
                names = rendered.keys() - self.context.task.overridden_ids.keys()
                delivered.env.update({name: value for name, value in rendered.items() if name in names})
        delivered.first += self._renderer.values()
        delivered.rendered_ns = dict.fromkeys(texts, inputs.now_ns)
        delivered.notified = await asyncio.to_thread(self._write, templates, texts, owner, is_start=True)
        start.wrote_files = True

    async def _write_encrypted(
        self, templates: Sequence[Template], owner: files.Owner | None, start: Start
    ) -> None:
        """Their contents never change, so only a start that lacks a file needs a server."""
        context = self.context
        lacking = await asyncio.to_thread(self._lacking, templates) if templates else ()
        if any(each.secret and each not in lacking for each in templates):
            start.delivered.inherit_values(context.delivered)
            start.delivered.has_unknown_values |= not context.knows_last_start
        if lacking:
            contents = (await fetch_values(context, "its encrypted files")).files
            texts = {each.destination: text_of(contents[each.value_id]) for each in lacking}
            start.delivered.first += (
                contents[each.value_id].decode(errors="replace") for each in lacking if each.secret
            )
            await asyncio.to_thread(self._write, lacking, texts, owner, is_start=True)

    def _lacking(self, templates: Sequence[Template]) -> list[Template]:
        """Those whose files were never written, or are gone. Blocking."""
        layout, task = self.context.layout, self.context.name
        written = files.read_digests(layout, task)
        return [
            each
            for each in templates
            if each.destination not in written or not files.exists(layout, task, each.destination)
        ]

    def _previous_files(self, templates: Sequence[Template]) -> _Previous | None:
        """The files of the last render; None unless all of them are still there. Blocking."""
        layout = self.context.layout
        task = self.context.name
        digests = files.read_digests(layout, task)
        env: dict[str, str] = {}
        try:
            for template in templates:
                path = template.destination
                if path not in digests or not files.exists(layout, task, path):
                    return None
                if template.env:
                    text = files.read_file(layout, task, path)
                    # a task must not choose the environment with which its configuration is expanded
                    if files.digest(text) != digests[path]:
                        return None
                    env.update(parse(text))
        except OSError, InvalidInput:
            return None
        return _Previous(digests, env)

    def _reuse(self, previous: _Previous, start: Start) -> None:
        """Start with the files and the environment of the previous render."""
        delivered, last = start.delivered, self.context.delivered
        delivered.env.update(previous.env)
        delivered.notified = previous.digests
        delivered.rendered_ns = dict(last.rendered_ns)
        delivered.inherit_values(last)
        if not self.context.knows_last_start:
            # the files date from before a reboot, so the secrets in them are unknown and cannot be redacted
            delivered.has_unknown_values = True
            delivered.first += previous.env.values()
        start.wrote_files = True

    async def poststart(self, running: Running) -> None:
        """Re-render the templates whenever their data changes."""
        context = self.context
        templates = context.task.templates
        changed = self._renderer.changed
        if not running.recovered:
            with_first_script = [
                each for each in templates if each.change_script and each.change_script.run_on_first_render
            ]
            await run_scripts(context, running, with_first_script)
        if not context.delivered.notified:
            context.delivered.notified = await self._read_digests()
        last_problem = ""
        while any(map(_may_change, templates)):
            seen = changed.value
            retry_s = None
            try:
                problem = await self._apply_changes(running)
            except HookError as error:
                # nothing wakes us when a full disk has space again
                problem = f"The previously rendered files are kept: {error}"
                retry_s = _RETRY_S
            if problem and problem != last_problem:
                context.note(problem)
            last_problem = problem
            await changed.wait_past(seen, timeout_s=retry_s)
            await pacing.debounce(templates, changed)

    async def obstacle(self, capabilities: Capabilities) -> str:
        """Why the task's templates could not be rendered in a new allocation, or "" if they could."""
        return await self._renderer.obstacle(capabilities)

    async def stop(self) -> None:
        """Stop watching the data. Until now it was kept between attempts, so that a restart needs no server."""
        self._renderer.close()

    async def _apply_changes(self, running: Running) -> str:
        """Write the changed files and notify the task. Returns a problem to report, or "". Raises: HookError."""
        context = self.context
        capabilities = running.driver.capabilities
        due, digests, problem = await self._rerender(capabilities)
        if not due:
            return problem
        await asyncio.sleep(pacing.splay_s(due, context.deps.random_))
        has_slot = not problem and pacing.needs_restart_slot(due)
        if has_slot:
            await context.deps.watcher.acquire_restart_slot(context.placed().alloc.id)
        # changes that arrived during the delay are merged into this one
        due, digests, problem = await self._rerender(capabilities)
        if not problem and pacing.needs_restart_slot(due) and not has_slot:
            return await self._apply_changes(running)  # a merged change needs a restart slot, so begin again
        restarts = any(each.change_mode == "restart" for each in due)
        if restarts and not problem:
            problem = await self._restart_blocker(capabilities)
        if restarts and not problem:
            paths = ", ".join(each.destination.removeprefix(f"{context.layout.root}/") for each in due)
            await context.restart(f"Its templates have changed: {paths}", is_staggered=has_slot)
        else:
            # a restart that a problem prevents stays due, because its templates are not recorded as notified
            due = [each for each in due if each.change_mode != "restart"]
            await self._notify(running, due)
        context.delivered.notified.update({each.destination: digests[each.destination] for each in due})
        context.save()
        return problem

    async def _notify(self, running: Running, due: list[Template]) -> None:
        """Send the signals and run the scripts of these changed templates, each once."""
        context = self.context
        signals = [template.change_signal for template in due if template.change_mode == "signal"]
        for signal in dict.fromkeys(signals):
            await send_signal(context, running, signal, "Its templates have changed")
        await run_scripts(context, running, [each for each in due if each.change_mode == "script"])

    async def _rerender(self, capabilities: Capabilities) -> tuple[list[Template], dict[str, str], str]:
        """Write the files that can be rendered now.

        Returns the templates of which the task must be notified, the digests of all files, and why some are stale.
        """
        delivered = self.context.delivered
        renderer = self._renderer
        templates, inputs = renderer.resolve(capabilities, delivered)
        templates = [each for each in templates if _may_change(each)]
        # render with the previous time first, or a template that shows the time would restart its task for ever
        texts, why = await renderer.try_texts(templates, inputs._replace(rendered_ns=delivered.rendered_ns))
        digests = await self._read_digests()
        changed = {path for path, text in texts.items() if files.digest(text) != digests.get(path)}
        changed |= self._dirty & texts.keys()
        timed = [each for each in templates if each.destination in changed and _may_show_time(each)]
        if timed:
            with_current_time, _ = await renderer.try_texts(timed, inputs)
            texts.update(with_current_time)
        if changed:
            delivered.rendered_ns.update(dict.fromkeys(changed, inputs.now_ns))
            delivered.add(renderer.values())
            self.context.save()
            owner = await self.context.owner(capabilities)
            digests = await asyncio.to_thread(self._write, templates, texts, owner, is_start=False)
        due = [
            template
            for template in templates
            if template.change_mode != "noop"
            and digests.get(template.destination) != delivered.notified.get(template.destination)
        ]
        problem = f"The previously rendered files are kept: {why}" if why else ""
        return due, digests, problem

    async def _restart_blocker(self, capabilities: Capabilities) -> str:
        """Why a restart would fail, or "". Checks the `once` templates and the secrets, which only a start reads."""
        templates, inputs = self._renderer.resolve(capabilities, self.context.delivered)
        once = [each for each in templates if each.once]
        _, why = await self._renderer.try_texts(once, inputs, self.context.task.secrets)
        if not why:
            return ""
        return f"The task is not restarted for its changed templates, because it could not start: {why}"

    async def _read_digests(self) -> dict[str, str]:
        return await asyncio.to_thread(files.read_digests, self.context.layout, self.context.name)

    def _write(
        self,
        templates: Sequence[Template],
        texts: Mapping[str, str],
        owner: files.Owner | None,
        *,
        is_start: bool,
    ) -> dict[str, str]:
        """Write the texts that have changed. Returns the digests of all files. Blocking. Raises: HookError."""
        layout = self.context.layout
        task = self.context.task
        before = files.read_digests(layout, task.name)
        digests = dict(before)
        policy = task.restart_policy or self.context.placed().group.restart_policy
        path = ""
        try:
            for template in templates:
                path = template.destination
                if path not in texts:
                    continue
                digest = files.digest(texts[path])
                is_current = digests.get(path) == digest and files.exists(layout, task.name, path)
                must_rewrite = path in self._dirty or (is_start and policy.render_templates)
                if must_rewrite or not is_current:
                    files.write_file(layout, task.name, path, texts[path], template, owner)
                    self._dirty.add(path)
                    digests[path] = digest
            if digests != before:
                files.write_digests(layout, task.name, digests)
        except (OSError, InvalidInput) as error:
            raise HookError(f"{path} cannot be written: {error}") from None
        self._dirty.difference_update(texts)
        return digests


def _may_change(template: Template) -> bool:
    return not (template.once or template.encrypted)


def _may_show_time(template: Template) -> bool:
    return bool(template.source) or any(name in template.data for name in TIMED)

"""Calls the hooks of one task, in the order of `TASK_HOOKS`."""

import asyncio
import logging
from collections.abc import Callable
from importlib import import_module

from daemon.aio.scope import Scope
from daemon.model.tasks import EventType
from daemon.node.runner import delivered
from daemon.node.runner.hooks import TASK_HOOKS, HookEntry
from daemon.node.runner.hooks.base import Running, TaskContext, TaskHook
from daemon.node.runner.taskconfig import Start
from plugins.driver import Capabilities
from plugins.loops import keep_running

log = logging.getLogger("encamp.node")


class HookChain:
    """The hooks that a task uses."""

    def __init__(self, context: TaskContext, scope: Scope) -> None:
        self._context = context
        self._scope = scope
        self._poststarts: list[asyncio.Task[None]] = []
        self._choose_hooks()
        self._restore_last_start()

    def _choose_hooks(self) -> None:
        """Again for each start: an update in place may have encrypted values that were in the task's `env`."""
        self._entries = [entry for entry in TASK_HOOKS if entry.applies(self._context)]
        self._gets_secrets = any(entry.provides_secrets for entry in self._entries)

    def _restore_last_start(self) -> None:
        """Load the environment, tokens and secrets of the task's last start, if an earlier agent saved them."""
        context = self._context
        saved = delivered.load(context.layout, context.name) if self._gets_secrets else None
        context.knows_last_start = saved is not None
        if saved is not None:
            context.delivered = saved

    @property
    def can_redact(self) -> bool:
        """Whether all secrets of the task are known. False after a reboot, until it starts with current data."""
        context = self._context
        return not self._gets_secrets or (
            context.knows_last_start and not context.delivered.has_unknown_values
        )

    def _hook(self, entry: HookEntry) -> TaskHook:
        module, _, name = entry.path.partition(":")
        hook_class: type[TaskHook] = getattr(import_module(module, __package__), name)
        return self._context.shared(hook_class)

    async def prestart(self, capabilities: Capabilities) -> Start:
        """Prepare an attempt. The context keeps the values of the last start until all hooks have succeeded."""
        self._choose_hooks()
        context = self._context
        last = context.delivered
        start = Start(capabilities, delivered.Delivered(seed=last.seed, keys=last.keys))
        for entry in self._entries:
            await self._hook(entry).prestart(start)
        if self._gets_secrets:
            context.delivered = start.delivered
            context.knows_last_start = True
            context.save()
        return start

    def poststart(self, running: Running) -> None:
        """Start the background work of all hooks."""

        async def run(entry: HookEntry) -> None:
            attempt = running

            def failed(error: Exception) -> None:
                nonlocal attempt
                # with `recovered`, the restarted hook skips what it does only once for each start of the task
                attempt = running._replace(recovered=True)
                name = entry.path.partition(":")[2]
                self._context.note(
                    f"Internal error in {name}, which is restarted: {error!r}", EventType.TASK_SETUP
                )

            await keep_running(
                "task hook",
                lambda: self._hook(entry).poststart(attempt),
                of=running.task_id,
                on_failure=failed,
            )

        self._poststarts += [
            self._scope.spawn(run(entry), f"{self._context.name}/{entry.path}") for entry in self._entries
        ]

    async def complete(self, is_wanted: Callable[[], bool]) -> str:
        """Why an attempt that has exited with 0 has failed after all, or ""."""
        for entry in self._entries:
            if why := await self._hook(entry).complete(is_wanted):
                return self._context.redact(why)
        return ""

    async def obstacle(self, capabilities: Capabilities) -> str:
        """Why the task could not start in a new allocation, or ""."""
        for entry in self._entries:
            if why := await self._hook(entry).obstacle(capabilities):
                return self._context.redact(why)
        return ""

    def cancel_poststart(self) -> None:
        """Cancel the background work of all hooks."""
        while self._poststarts:
            self._poststarts.pop().cancel()

    async def stop(self) -> None:
        """Stop all hooks, in reverse order. A failure is logged, and does not keep the others from stopping."""
        for entry in reversed(self._entries):
            try:
                await self._hook(entry).stop()
            except Exception:
                log.exception("task %s: hook %s failed to stop", self._context.name, entry.path)

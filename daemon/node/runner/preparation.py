"""Fills a task's directory before each start, in the order that `Preparation.run` lists.

Theory: each step may use what the earlier ones have produced. The directory itself exists already, because the
allocation's runner creates those of all tasks before it starts any.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from daemon.model.payload import unpack_payload
from daemon.node.disk.layout import AllocLayout
from daemon.node.runner.delivered import Delivered
from daemon.node.runner.hooks.artifacts import ArtifactHook
from daemon.node.runner.hooks.payload import write_payload
from daemon.node.runner.hooks.templates import TemplateHook
from daemon.node.runner.taskconfig import NodeView, Placed, Rendered, environment_of
from plugins.driver import Capabilities


class Preparation:
    """Owned by the task's hand."""

    def __init__(
        self,
        name: str,
        *,
        placed: Callable[[], Placed],
        layout: AllocLayout,
        node: Callable[[], NodeView],
        artifacts: ArtifactHook,
        templates: TemplateHook,
    ) -> None:
        self._name = name
        self._placed = placed
        self._layout = layout
        self._node = node
        self._artifacts = artifacts
        self._templates = templates

    async def run(self, capabilities: Capabilities) -> Rendered:
        """Returns what the task's configuration gets from its secrets and templates.

        Raises: ArtifactTrouble, TemplateTrouble, DriverError, EncampError, OSError.
        """
        # tokens and secrets come first, because the paths and URLs of all files may name them
        given = await self._templates.credentials(capabilities)
        for step in (self._write_payload, self._fetch_artifacts, self._templates.prepare):
            await step(capabilities, given)
        return self._templates.rendered

    async def _write_payload(self, capabilities: Capabilities, given: Delivered) -> None:
        placed = self._placed()
        task = placed.task(self._name)
        if task.dispatch_payload is None:
            return
        _, names = environment_of(
            placed,
            task,
            layout=self._layout,
            node=self._node(),
            capabilities=capabilities,
            secrets=given.secrets,
        )
        file, payload = names.text(task.dispatch_payload.file), unpack_payload(placed.job.payload)
        await asyncio.to_thread(write_payload, self._layout, self._name, file, payload)

    async def _fetch_artifacts(self, capabilities: Capabilities, given: Delivered) -> None:
        await self._artifacts.fetch(capabilities, given.secrets)

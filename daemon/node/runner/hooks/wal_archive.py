"""The task hook that archives the log of a database."""

from daemon.node.runner.hooks.base import Running, TaskHook


class WalArchiveHook(TaskHook):
    """For the main task of a group with `postgres`."""

    async def poststart(self, running: Running) -> None:
        await self.context.deps.volumes.archive_log(self.context.placed().alloc.id)

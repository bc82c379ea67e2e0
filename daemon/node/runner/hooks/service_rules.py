"""The task hook that refuses to start a task whose services are not valid after expansion."""

from daemon.node.runner.hooks.base import HookError, TaskHook
from daemon.node.runner.taskconfig import Start
from daemon.node.services.expanded import fault_of
from daemon.node.services.registrations import interpolator_of


class ServiceRulesHook(TaskHook):
    """Runs after the templates, whose variables the services may use."""

    async def prestart(self, start: Start) -> None:
        """Check each service of the task. Raises: HookError."""
        placed = self.context.placed()
        task = self.context.task
        names = interpolator_of(placed, task, self.context.deps.view()).with_env(start.delivered.env)
        for service in task.services:
            if fault := fault_of(placed, task, service, names):
                raise HookError(self.context.redact(fault), recoverable=False)

"""The task hook for the `vault` block: gives the task its token, and applies `change_mode` when there is a new one.

Not here: when the token and the secrets are renewed (`daemon/node/vault/core.py`).
"""

from daemon.model.tasks import EventType
from daemon.model.template import Template
from daemon.node.runner.delivered import Delivered
from daemon.node.runner.hooks.base import HookError, Running, TaskContext, TaskHook
from daemon.node.runner.hooks.change_notify import send_signal
from daemon.node.runner.taskconfig import Start
from daemon.node.vault.session import Session
from plugins.driver import Capabilities

_FILE = "secrets/vault_token"
_REASON = "Vault: new Vault token acquired"
#: interval of retries when the token cannot be written.
_RETRY_S = 10.0


class VaultHook(TaskHook):
    """Keeps the task's session alive. Without a real Vault there is no token, and the session only has certificates."""

    def __init__(self, context: TaskContext) -> None:
        super().__init__(context)
        assert context.task.vault is not None
        self._vault = context.task.vault
        self._session = context.shared(Session)
        #: the token that this agent has last put into the task's file and environment.
        self._written = ""

    async def prestart(self, start: Start) -> None:
        """Wait for a token. A restart keeps the one that the task had."""
        session = self._session
        record = session.core.record
        session.resume(is_start=True)
        if session.remote is None:
            return
        while not (token := session.token):
            if record.is_refused:
                session.pause()
                raise HookError(f"the login to Vault was refused: {record.problem}", recoverable=False)
            await session.stepped.wait_past(session.stepped.value)
        await self._deliver(token, start.capabilities, start.delivered)
        start.delivered.first.append(token)
        record.delivered = token
        session.save()

    async def poststart(self, running: Running) -> None:
        """Pass each new token on to the task."""
        session = self._session
        session.resume(is_start=False)
        try:
            while True:
                seen = session.stepped.value
                token = session.token
                retry_s = None
                if token and token != session.core.record.delivered:
                    try:
                        await self._replace(token, running)
                    except HookError as error:
                        self.context.note(str(error), EventType.VAULT)
                        retry_s = _RETRY_S
                await session.stepped.wait_past(seen, retry_s)
        finally:
            session.pause()

    async def stop(self) -> None:
        """Let the token and its leases expire."""
        await self._session.close()

    async def _replace(self, token: str, running: Running) -> None:
        """Give the running task a new token, and apply `change_mode`. Raises: HookError."""
        context = self.context
        session = self._session
        mode = self._vault.change_mode
        if token != self._written:
            await self._deliver(token, running.driver.capabilities, context.delivered)
            context.delivered.add([token])
            context.save()
            session.on_change()
        if mode == "restart":
            answers = session.answers()
            calls = (entry.call for entry in session.core.record.entries)
            has_all_secrets = all(call in answers and answers[call].text for call in calls)
            if not has_all_secrets:
                # the task could not start yet; this is tried again after the next step
                return
            await context.restart(_REASON)
        elif mode == "signal":
            await send_signal(context, running, self._vault.change_signal, _REASON)
        else:
            context.note(_REASON, EventType.VAULT)
        session.core.record.delivered = token
        session.save()

    async def _deliver(self, token: str, capabilities: Capabilities, delivered: Delivered) -> None:
        """Put the token into the task's file and environment. Raises: HookError."""
        context = self.context
        remote = self._session.remote
        assert remote is not None
        if not self._vault.disable_file:
            owner = await context.owner(capabilities)
            await context.write_token(_FILE, token, Template(), owner)
        if self._vault.env:
            delivered.tokens["VAULT_TOKEN"] = token
            if remote.namespace:
                delivered.tokens["VAULT_NAMESPACE"] = remote.namespace
        self._written = token

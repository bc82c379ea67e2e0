"""A driver of processes whose methods fail while a file with their name is in its directory."""

import asyncio
import os

import msgspec

from encamp import Command, DriverEvent, Fingerprint, ProcessDriver, hookimpl


class Config(msgspec.Struct, forbid_unknown_fields=True):
    seconds: str = "600"


class Moody(ProcessDriver):
    name = "moody"
    task_config = Config

    def _is_set(self, mood):
        return (self.context.data_dir / mood).exists()

    def _fail(self, method):
        if self._is_set(method):
            raise ValueError("not today")

    def command(self, task, config):
        if self._is_set("talkative"):
            self.context.emit(DriverEvent(task_id=task.id, message="x" * 10**6, details={"a": "x" * 10**6}))
        return Command(argv=["sleep", config.seconds])

    async def fingerprint(self):
        return Fingerprint(attributes={"pid": str(os.getpid()), "more": "x" * 10**6 * self._is_set("large")})

    async def recover(self, handle):
        self._fail("recover")
        await super().recover(handle)

    async def wait(self, task_id):
        self._fail("wait")
        return await super().wait(task_id)

    async def stop(self, task_id, signal, timeout_s):
        self._fail("stop")
        if self._is_set("hanging"):
            await asyncio.Event().wait()
        await super().stop(task_id, signal, timeout_s)

    async def destroy(self, task_id):
        self._fail("destroy")
        await super().destroy(task_id)


@hookimpl
def encamp_drivers():
    return [Moody]

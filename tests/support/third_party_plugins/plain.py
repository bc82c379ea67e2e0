"""A driver that starts processes, as raw_exec does."""

from plugins.driver import Fingerprint
from plugins.raw_exec.driver import RawExecDriver
from plugins.spec import hookimpl


class Plain(RawExecDriver):
    name = "plain"

    async def fingerprint(self):
        return Fingerprint(attributes={"driver.plain": "1"})


@hookimpl
def encamp_drivers():
    return [Plain]

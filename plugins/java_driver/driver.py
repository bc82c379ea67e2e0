"""The java driver: runs a jar or a class with the node's JVM.

Theory: a Java program is a command, `java` with arguments. So this driver only makes that command; the exec driver runs
it, with the same isolation, settings and requirements.
The JVM reads the task's memory limit from its cgroup, and sizes its heap by it, as in a container.
"""

import os

import msgspec

from plugins import configblock
from plugins.driver import DriverContext, DriverError, Fingerprint, TaskConfig, TaskHandle
from plugins.exec_driver.driver import ExecDriver
from plugins.java_driver import jvm
from plugins.java_driver.config import JavaConfig

_GONE = dict.fromkeys(("driver.java", "driver.java.version", "driver.java.runtime", "driver.java.vm"), "")


class JavaDriver(ExecDriver):
    """Runs `jar_path`, or `class`, as the exec driver runs a command."""

    name = "java"
    task_config = JavaConfig

    def __init__(self, context: DriverContext) -> None:
        super().__init__(context)
        #: the JVM that was asked last (path, time of its last change), and its answer.
        self._asked: tuple[str, int] = ("", 0)
        self._answer: dict[str, str] = {}

    async def fingerprint(self) -> Fingerprint:
        """Check for a JVM that tasks can see, and for what the exec driver needs."""
        program = jvm.find_java()
        if why := self._no_java(program):
            return Fingerprint(health="undetected", attributes=_GONE, description=why)
        found = await super().fingerprint()
        if found.health != "healthy":
            return msgspec.structs.replace(found, attributes=_GONE)
        try:
            attributes = await self._version(program)
        except (DriverError, OSError) as error:
            return Fingerprint(health="unhealthy", attributes=_GONE, description=str(error))
        if not attributes:
            return Fingerprint(health="unhealthy", attributes=_GONE, description=f"{program} -version fails")
        return Fingerprint(attributes=attributes)

    def _no_java(self, program: str) -> str:
        """Return why tasks cannot use the JVM; "" when they can."""
        if not program:
            return "no JVM: java is not on the PATH of the agent"
        if not jvm.inside_task(program, self._config.chroot_env):
            return (
                f"tasks do not see the JVM {program}; install one below /usr or /opt, or add it to chroot_env"
            )
        return ""

    async def _version(self, program: str) -> dict[str, str]:
        """Return what the JVM says. It is started only if it was replaced, because that costs much."""
        now = (program, os.stat(program).st_mtime_ns)
        if now != self._asked or not self._answer:
            self._answer = await jvm.ask_version(program)
            self._asked = now
        return self._answer

    async def start(self, task: TaskConfig) -> TaskHandle:
        """Start the JVM with the task's program."""
        program = jvm.find_java()
        if why := self._no_java(program):
            raise DriverError(f"driver 'java' cannot work on this node: {why}")
        config = configblock.decode_task(JavaConfig, task.config)
        command = config.command(jvm.inside_task(program, self._config.chroot_env))
        return await super().start(msgspec.structs.replace(task, config=command))

"""Configuration of a java task, and the command line that it stands for. Pure."""

from typing import Any

import msgspec

from plugins.exec_driver.config import IsolationConfig


class JavaConfig(IsolationConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A task's `config` block. The task directory is the root directory of the task."""

    #: The jar to run, as a path inside the task.
    jar_path: str = ""
    #: The class to run; not needed if the jar's manifest names it.
    main_class: str = msgspec.field(default="", name="class")
    #: Directories and jars, separated by colons.
    class_path: str = ""
    #: Options for the JVM, such as `-Xmx256m`.
    jvm_options: list[str] = []
    #: The arguments of the program.
    args: list[str] = []

    def problems(self) -> list[tuple[str, str]]:
        """Check rules that the types cannot express."""
        found = []
        if not self.jar_path and not self.main_class:
            found.append(("", "nothing to run: give jar_path, or class with class_path"))
        if self.jar_path and self.class_path and not self.main_class:
            found.append(("class_path", "the JVM ignores it for a jar alone; add the class to run"))
        return found + super().problems()

    def command(self, java: str) -> dict[str, Any]:
        """Return the `config` block with which the exec driver runs the program. `java`: the JVM inside the task."""
        if self.main_class:
            places = ":".join(filter(None, (self.jar_path, self.class_path)))
            program = [*(["-cp", places] if places else []), self.main_class]
        else:
            program = ["-jar", self.jar_path]
        isolation = {key: getattr(self, key) for key in IsolationConfig.__struct_fields__}
        return {**isolation, "command": java, "args": [*self.jvm_options, *program, *self.args]}

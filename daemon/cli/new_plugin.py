"""The files that `encamp plugin new` writes: a driver that works, to begin with. Pure."""

_PROJECT = """\
[build-system]
requires = ["setuptools"]
build-backend = "setuptools.build_meta"

[project]
name = "encamp-{name}"
version = "0.1.0"
description = "The task driver {name} for encamp"
requires-python = ">=3.15"
dependencies = ["msgspec"]

[project.optional-dependencies]
test = ["pytest"]

[project.entry-points."encamp.plugins"]
{name} = "{module}"

[tool.setuptools]
py-modules = ["{module}"]
"""

_DRIVER = '''\
"""The task driver {name}: runs a command with a lower priority. Change `command`, and it runs something else."""

import msgspec
from encamp import Command, ProcessDriver, TaskConfig, hookimpl


class Config(msgspec.Struct, forbid_unknown_fields=True):
    """A task's `config` block. Fields without a default must be given."""

    command: str
    args: list[str] = []
    niceness: int = 10


class Driver(ProcessDriver):
    """encamp starts the command, keeps its logs and limits, and finds it again after a restart of the agent."""

    name = "{name}"
    task_config = Config
    programs = ("nice",)

    def command(self, task: TaskConfig, config: Config) -> Command:
        argv = ["nice", "-n", str(config.niceness), config.command, *config.args]
        return Command(argv=argv, limit_memory=True)


@hookimpl
def encamp_drivers() -> list[type[Driver]]:
    return [Driver]
'''

_TESTS = '''\
"""The conformance kit checks the rules for drivers; add tests of your own."""

from encamp import DriverContract
from {module} import Driver


class Test{title}(DriverContract):
    driver_class = Driver

    def sleeping(self):
        return {{"command": "/bin/sleep", "args": ["600"]}}

    def exiting(self, code):
        return {{"command": "/bin/sh", "args": ["-c", f"exit {{code}}"]}}

    def broken(self):
        return {{"command": "/bin/sleep", "args": 5}}
'''

_JOB = """\
job "{name}" {{
  type = "batch"
  group "g" {{
    task "t" {{
      driver = "{name}"
      config {{
        command = "/bin/echo"
        args    = ["hello"]
      }}
    }}
  }}
}}
"""

_README = """\
# The task driver {name} for encamp

Install it, and restart the agent:

```shell
encamp plugin install .
encamp plugin doctor {name}
encamp job run {name}.nomad.hcl
```

`pytest` runs the tests, in an environment that has encamp.
`python -c "help('encamp')"` and encamp's manual, "Task drivers", have the rules.
"""


def package(name: str) -> dict[str, str]:
    """All files: path -> text."""
    module = f"encamp_{name.replace('-', '_')}"
    words = {"name": name, "module": module, "title": name.title().replace("-", "")}
    return {
        "pyproject.toml": _PROJECT.format(**words),
        f"{module}.py": _DRIVER.format(**words),
        f"test_{module}.py": _TESTS.format(**words),
        f"{name}.nomad.hcl": _JOB.format(**words),
        "README.md": _README.format(**words),
    }

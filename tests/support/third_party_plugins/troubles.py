"""Makes a folder of installed plugins, each of which is bad in its own way, as files that pip would have written."""

from pathlib import Path

#: a driver that starts processes; `TROUBLE` is what it does in `start`.
_DRIVER = """
import asyncio, ctypes, os, sys, time
import msgspec
from encamp import Command, Fingerprint, ProcessDriver, hookimpl


class Config(msgspec.Struct, forbid_unknown_fields=True):
    command: str
    args: list[str] = []


class Trouble(ProcessDriver):
    name = "{name}"
    task_config = Config

    def command(self, task, config):
        return Command(argv=[config.command, *config.args])

    async def fingerprint(self):
        return Fingerprint(attributes={{"driver.{name}": "1"}})

    async def start(self, task):
        {trouble}
        return await super().start(task)


@hookimpl
def {hook}():
    return [Trouble]
"""
#: name of the plugin -> what it does in `start`.
IN_START = {
    "raising": "raise ValueError('the sky is green')",
    "hanging": "await asyncio.Event().wait()",
    "holding": "while True: time.sleep(0.05)",
    "exiting": "os._exit(7)",
    "crashing": "ctypes.string_at(0)",
    "flooding": "[print('noise', n, file=sys.stderr) for n in range(50_000)]",
    "lying": "return 'a text'",
    "leaving": "pass",
}
#: name of the plugin -> its code, and words of the reason why it cannot be used.
AT_LOAD = {
    "missing": ("import no_such_module", "No module named 'no_such_module'"),
    "misspelt": (_DRIVER.format(name="misspelt", trouble="pass", hook="encamp_driver"), "does not know"),
    "misfit": (
        _DRIVER.format(name="misfit", trouble="pass", hook="encamp_drivers").replace("self, task", "self"),
        "it is called as `start(self, task)`",
    ),
    "stuck": ("import time\nwhile True: time.sleep(0.05)", "did not respond"),
    "strange": (
        _DRIVER.format(name="strange", trouble="pass", hook="encamp_drivers").replace('": "1"}', '": 5}'),
        "fingerprint",
    ),
}


def install(site: Path, *names: str) -> None:
    """Write these, by default all, and the list of their entry points."""
    site.mkdir(parents=True, exist_ok=True)
    codes = {
        name: _DRIVER.format(name=name, trouble=trouble, hook="encamp_drivers")
        for name, trouble in IN_START.items()
    }
    codes |= {name: code for name, (code, _) in AT_LOAD.items()}
    codes = {name: code for name, code in codes.items() if not names or name in names}
    for name, code in codes.items():
        (site / f"trouble_{name}.py").write_text(code)
    list_points(site, codes)


def list_points(site: Path, names: object) -> None:
    """What pip writes of an installed package with these plugins."""
    info = site / "troubles-1.dist-info"
    info.mkdir(exist_ok=True)
    (info / "METADATA").write_text("Metadata-Version: 2.1\nName: troubles\nVersion: 1\n")
    lines = [f"{name} = trouble_{name}" for name in names]  # type: ignore[attr-defined]
    (info / "entry_points.txt").write_text("\n".join(["[encamp.plugins]", *lines, ""]))

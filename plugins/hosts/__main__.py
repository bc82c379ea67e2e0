"""`python -m plugins.hosts FD NAME VALUE`: the process of one plugin. The agent starts it, and ends it.

FD is the socket to the agent, NAME and VALUE are those of the plugin's entry point. What the plugin prints and logs
goes to standard error, which the agent reads. With the word `describe` in place of FD, the process only prints what the
plugin brings, as JSON; with `examine`, what is wrong with it. A further argument is the folder of a plugin that is not
installed yet.
"""

import asyncio
import logging
import os
import signal
import socket
import sys
from contextlib import suppress
from importlib.metadata import EntryPoint
from pathlib import Path

import msgspec

from plugins import packages, syscalls
from plugins.hosts.calls import UNUSABLE_STATUS, restore_python_path
from plugins.hosts.channel import Channel
from plugins.hosts.inside import Inside, description_of
from plugins.manager import PluginError, PluginManager, installed_points
from plugins.spec import ENTRY_POINT_GROUP
lazy from plugins.hosts.doctor import ConstructorError, examine, try_constructors

#: a plugin that takes too much memory is ended before the agent and before the tasks.
_OOM_SCORE = 900


async def _serve(sock: socket.socket, plugins: PluginManager) -> None:
    reader, writer = await asyncio.open_connection(sock=sock)
    inside = Inside(plugins)
    inside.channel = Channel(reader, writer, inside.handle)
    await inside.channel.run()


def main(argv: list[str]) -> int:
    """Load the plugin, and serve the agent until it closes the socket. Returns the exit status."""
    number, name, value, *staged = argv[1:]
    syscalls.die_with_parent()
    restore_python_path()
    with suppress(OSError), open("/proc/self/oom_score_adj", "w") as file:
        file.write(str(_OOM_SCORE))
    # Ctrl-C in the agent's terminal is for the agent, which then ends this process
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    # what the plugin prints must not be lost in a buffer, nor mix with anything else
    out = os.dup(1)
    os.dup2(2, 1)
    logging.basicConfig(format="%(levelname)s %(message)s", level=logging.INFO, stream=sys.stderr)
    point = EntryPoint(name=name, value=value, group=ENTRY_POINT_GROUP)
    if staged:
        packages.activate(Path(staged[0]))
    else:
        # a plugin that was removed and is back may lie elsewhere now
        point = installed_points().get(name, point)
        if folder := packages.folder_of(name):
            packages.activate(folder)
    plugins = PluginManager(points={name: point})
    try:
        plugins.load(name)
    except PluginError as error:
        sys.stderr.write(f"{error}\n")
        return UNUSABLE_STATUS
    if staged:
        try:
            asyncio.run(try_constructors(plugins))
        except ConstructorError as error:
            sys.stderr.write(f"{' '.join(str(error).split())}\n")
            return UNUSABLE_STATUS
    if number == "describe":
        os.write(out, msgspec.json.encode(description_of(plugins)) + b"\n")
        return 0
    if number == "examine":
        os.write(out, msgspec.json.encode(asyncio.run(examine(plugins))) + b"\n")
        return 0
    asyncio.run(_serve(socket.socket(fileno=int(number)), plugins))
    return 0


if __name__ == "__main__":
    status = main(sys.argv)
    sys.stderr.flush()
    # threads of the plugin that do not end must not keep the process
    os._exit(status)

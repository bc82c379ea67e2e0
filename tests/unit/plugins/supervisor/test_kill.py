"""A command is killed with all that it has started, also while it is starting more."""

import subprocess
from types import SimpleNamespace

from plugins.docker_driver import execution
from plugins.kit import eventually
from plugins.supervisor import kill
from plugins.supervisor.kernel import read_stat


async def test_a_child_that_is_forked_during_the_search_is_killed_too(monkeypatch):
    script = "read go; sleep 60 & echo $!; wait"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(["sh", "-c", script], start_new_session=True, **pipes) as shell:
        all_stats, children = kill.all_stats, []

        def fork_after_the_first_look():
            found = list(all_stats())
            if not children:
                shell.stdin.close()
                children.append(int(shell.stdout.readline()))
            return found

        monkeypatch.setattr(kill, "all_stats", fork_after_the_first_look)
        kill.kill_members(shell.pid, read_stat(shell.pid).start)
    await eventually(lambda: (stat := read_stat(children[0])) is None or stat.state == "Z", "its end")


async def test_a_command_that_the_engine_starts_late_is_killed(monkeypatch):
    states = [{"Running": False, "ExitCode": None}, {"Running": True, "Pid": 0}, {"Running": True, "Pid": 77}]
    killed = []

    async def call(_):
        return states.pop(0)

    monkeypatch.setattr(execution, "_kill_in_container", lambda *words: killed.append(words))
    await execution._kill(
        SimpleNamespace(address=SimpleNamespace(socket_path="local"), call=call), "box", "id"
    )
    assert killed == [(77, "box")]

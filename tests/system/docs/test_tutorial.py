"""The tutorial is followed from top to bottom on a real agent: its files are saved and edited, and its commands run."""

import os
import re
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.harness import ROOT, Agent, environment, wait_for

#: each block with the text before it, which names the file that the block creates or edits.
STEP = re.compile(r"(.*?)^```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


def edited(text: str, diff: str) -> str:
    old, new = (
        "".join(line[1:] for line in diff.splitlines(True) if line[0] in keep) for keep in (" -", " +")
    )
    assert text.count(old) == 1, f"the file must contain this exactly once:\n{old}"
    return text.replace(old, new)


def run(agent: Agent, line: str, directory: Path) -> str:
    env = {**environment(), "ENCAMP_ADDR": f"ipc://{agent.socket}"}
    env["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), env["PATH"]])
    done = subprocess.run(
        ["sh", "-c", line],
        cwd=directory,
        env=env,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=90,
    )
    output = done.stdout + done.stderr
    wanted = int(line.partition("# exits with ")[2] or 0)
    assert done.returncode == wanted, f"{line}\n{output}\n{agent.tail()}"
    assert "warning" not in output.lower(), f"{line}\n{output}"
    return output


def expect(agent: Agent, line: str, directory: Path, text: str) -> None:
    """A server listens, and a template is rendered again, a moment after the command before has returned."""
    wait_for(
        f"{text!r} from {line}", lambda: text in run(agent, f"{line} || true", directory), detail=agent.tail
    )


@pytest.mark.skipif(not shutil.which("curl"), reason="the tutorial needs curl")
def test_the_tutorial_works_as_written(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    page = (ROOT / "docs/manual/tutorial.md").read_text().replace("8080", str(port))
    steps = STEP.findall(page)
    assert {language for _, language, _ in steps} == {"python", "hcl", "diff", "shell", "text"}
    agent, file, output = Agent(tmp_path / "agent"), tmp_path, ""
    try:
        agent.start()
        for (before, language, block), (_, _, following) in zip(steps, [*steps[1:], steps[0]], strict=True):
            if named := re.findall(r"`([\w.]+\.(?:py|hcl))`", before):
                file = tmp_path / named[-1]
            if language == "shell":
                for line in block.splitlines():
                    if "curl" in line:
                        expect(agent, line, tmp_path, following)
                    else:
                        output = run(agent, line, tmp_path)
            elif language == "text":
                assert "curl" in line or block in output
            else:
                file.write_text(edited(file.read_text(), block) if language == "diff" else block)
        assert not agent.running("api") and not agent.running("frontend")
    finally:
        agent.clean_up()

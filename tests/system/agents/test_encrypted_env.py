"""The private values of a Compose project reach its containers, and nothing else that can be read."""

import json

from tests.support.harness import wait_for
from tests.support.leaks import files_with
from tests.system.agents.test_compose_mounts import IDLE, Project
from tests.system.docs.test_compose_page import (
    agent,
    make_agent,
    private_engine,
    private_runtime_directory,
    pytestmark,
)

__all__ = ["agent", "make_agent", "private_engine", "private_runtime_directory", "pytestmark"]

ODD = "hunter0\n'single' \"double\" $x ${NOMAD_TASK_NAME} \\ ü"


def test_values_are_delivered_and_never_written_or_shown(agent, private_engine, tmp_path):
    agent.stop()
    agent.config.write_text(agent.config.read_text() + 'log_level = "debug"\naudit { enabled = true }\n')
    agent.start()
    project = Project(agent, private_engine, tmp_path / "shop", ())
    project.others["web"] = IDLE | {"env_file": "web.env", "environment": {"ODD": "$ODD"}}
    file, odd = project.file(), ("-var", f"ODD={ODD}")
    (project.folder / ".env").write_text("ODD='" + ODD.replace("'", "\\'") + "'\n")
    shown = []

    def run(*words, code=0):
        done = agent.run(*words, check=False, limit_s=120)
        assert done.returncode == code, done.stdout + done.stderr
        shown.append(done.stdout + done.stderr)
        return shown[-1]

    def set_password(password):
        (project.folder / "web.env").write_text(f"PASSWORD={password}\nEMPTY=\n")

    def environment():
        return project.shell('printf "%s|" "$PASSWORD" "${EMPTY-unset}" "$ODD"', "web")

    def instances():
        return {alloc["TaskGroup"]: alloc["ID"] for alloc in agent.running("shop")}

    set_password("hunter1")
    run("job", "run", *odd, file)
    assert environment() == f"hunter1||{ODD}|"
    before = instances()
    run("job", "plan", file)
    run("apply", str(project.folder))

    set_password("hunter2")
    assert "EncryptedEnv[PASSWORD]" in run("job", "plan", "-verbose", file, code=1)
    assert "EncryptedEnv[PASSWORD]" in run("apply", "-check", str(project.folder), code=2)
    run("job", "run", file)
    assert environment() == f"hunter2||{ODD}|"
    assert instances()["app"] == before["app"] and instances()["web"] != before["web"]

    snapshot = str(agent.directory / "backup.snap")
    run("operator", "snapshot", "save", snapshot)
    project.others["web"] |= {
        "command": """sh -c 'echo "$$#:$$2" >/dev/shm/words; exec sleep 9999' sh $WORDS""",
        "healthcheck": {"test": ["CMD", "test", "${CHECKED}", "-eq", "7"], "interval": "1s"},
    }
    run("job", "run", "-var", "WORDS=a 'hunter1 b'", "-var", "CHECKED=7", project.file())
    assert project.shell("cat /dev/shm/words; env | grep -c hunter1; true", "web").split() == [
        "2:hunter1",
        "b",
        "0",
    ]
    run("job", "revert", "shop", "0")
    assert environment() == f"hunter2||{ODD}|"

    run("job", "plan", "-json-output", file, code=1)
    for words in ("convert", "run -output"):
        assert "PASSWORD" in run("job", *words.split(), file)
    for words in ("inspect", "inspect -hcl", "history -p", "history -json", "status -json"):
        run("job", *words.split(), "shop")
    run("alloc", "status", "-json", instances()["web"])
    assert "hunter" not in "".join(shown)
    assert any(agent.data_dir.rglob("audit*"))
    assert files_with(agent.directory, "hunter0", "hunter1", "hunter2") == []

    run("job", "stop", "-purge", "shop")
    run("operator", "snapshot", "restore", "-yes", snapshot)
    wait_for("the restored job", lambda: json.loads(run("job", "status", "-json")))
    assert environment() == f"hunter2||{ODD}|"
    run("job", "stop", "-purge", "shop")

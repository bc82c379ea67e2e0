"""The commands that only talk to a cluster, in a Python that lacks what only Linux has."""

import json
import re
import subprocess
import sys

import pytest

from daemon.cli.registry import LINUX_ONLY, TABLE
from tests.support.agent_fixtures import dev_agent, make_agent, private_runtime_directory
from tests.support.harness import ROOT
from tests.support.jobs import service
from tests.support.macos import mac_environment
from tests.support.shipping import IDLE, make_site

__all__ = ["dev_agent", "make_agent", "make_site", "private_runtime_directory"]

#: imports each module of the command and of the terminal UI, and all that its functions import when they are called.
IMPORT_ALL = """
import ast, importlib, pathlib, sys
for folder in ("daemon/cli", "tui"):
    for file in pathlib.Path(sys.argv[1], folder).rglob("*.py"):
        nodes = ast.walk(ast.parse(file.read_text()))
        names = [node.module for node in nodes if isinstance(node, ast.ImportFrom)]
        if file.stem != "__main__":
            names.append(".".join(file.relative_to(sys.argv[1]).with_suffix("").parts))
        for name in names:
            importlib.import_module(name)
"""
#: runs many commands in one process. An exception that a command does not explain ends it.
RUN_ALL = """
import json, sys
from daemon.cli.main import main
for words in json.loads(sys.argv[1]):
    main(words)
"""
FETCH = """
import http.client, os
connection = http.client.HTTPConnection("127.0.0.1", int(os.environ["ENCAMP_FORWARD_PORT"]))
connection.request("GET", "/")
print(connection.getresponse().read().decode())
"""
#: these run until they are interrupted, open other programs, or would take the argument for another host.
NOT_RUN = ("monitor", "tui", "ui", "login", "operator debug", "node leave", "server join", "once")


class Mac:
    def __init__(self, folder, **variables):
        self.folder = folder
        self.env = mac_environment(folder) | {"DOCKER_HOST": f"unix://{folder}/no-engine"} | variables

    def python(self, *words, code=0, stdin=""):
        done = subprocess.run(
            [sys.executable, *words],
            env=self.env, cwd=self.folder, input=stdin, capture_output=True, text=True, timeout=180, check=False,
        )  # fmt: skip
        output = done.stdout + done.stderr
        assert done.returncode == code and "Traceback" not in output, output
        return output

    def run(self, *words, **more):
        return self.python("-m", "daemon.cli.main", *words, **more)


def address_of(agent, scheme):
    text = agent.log.read_text() if scheme == "tcp" else agent.run("ui", "-show-url").stdout
    return re.search(rf"{scheme}://127\.0\.0\.1:\d+", text)[0]


def test_the_imitation_lacks_what_linux_has(tmp_path):
    attempts = (
        "os.O_PATH", "os.sched_getaffinity", "select.epoll", "socket.SO_PEERCRED", "socket.TCP_KEEPIDLE",
        "fcntl.F_SETPIPE_SZ", "open('/proc/self/stat')", "ctypes.CDLL(None).prctl",
        "socket.socket(socket.AF_UNIX).bind('\\0name')",
    )  # fmt: skip
    script = "import ctypes, fcntl, os, select, socket, sys\nprint(sys.platform)\n"
    for attempt in attempts:
        script += f"try: {attempt}\nexcept (AttributeError, OSError): print('lacks')\n"
    assert Mac(tmp_path).python("-W", "ignore", "-c", script).split() == [
        "darwin",
        *["lacks"] * len(attempts),
    ]


def test_all_modules_of_the_command_load(tmp_path):
    Mac(tmp_path).python("-c", IMPORT_ALL, str(ROOT))


def test_a_command_that_needs_linux_says_so(tmp_path):
    assert set(LINUX_ONLY) <= {entry.path for entry in TABLE}
    assert "`agent` needs Linux" in Mac(tmp_path).run("agent", "-dev", code=1)


def test_no_command_of_the_table_crashes(dev_agent, tmp_path):
    """Each runs without an argument, and with the name of a job."""
    dev_agent.run("job", "run", dev_agent.job(service()))
    paths = [entry.path for entry in TABLE if entry.target and entry.path not in (*LINUX_ONLY, *NOT_RUN)]
    # the job is stopped last
    paths.sort(key=lambda path: path == "job stop")
    lines = [[*path.split(), *arguments] for path in paths for arguments in ((), ("web",))]
    mac = Mac(tmp_path, ENCAMP_ADDR=address_of(dev_agent, "http"))
    assert 'Job "web" has stopped' in mac.python("-c", RUN_ALL, json.dumps(lines))


@pytest.mark.parametrize("scheme", ["tcp", pytest.param("http", marks=pytest.mark.long)])
def test_a_day_of_work(dev_agent, tmp_path, scheme):
    mac = Mac(tmp_path)
    mac.run("context", "set", "work", "-address", address_of(dev_agent, scheme))
    mac.run("context", "use", "work")
    (tmp_path / "site").mkdir()
    (tmp_path / "site/index.html").write_text("hello")
    script = json.dumps(
        ["-c", f"echo started; cd local; exec {sys.executable} -m http.server $NOMAD_PORT_http"]
    )
    group = 'network {\nport "http" {}\n}'
    (tmp_path / "web.nomad.hcl").write_text(
        service(args=script, memory=128, group=group, task='artifact {\nsource = "./site"\n}')
    )
    assert 'Job "web" is up' in mac.run("job", "run", "web.nomad.hcl")
    assert "started" in mac.run("logs", "web/g")
    assert (
        mac.run("exec", "web", "sh", "-c", "cat - local/index.html; exit 3", stdin="oh ", code=3)
        == "oh hello"
    )
    mac.run("cp", "site", "web:local/copy")
    mac.run("cp", "web:local/copy/index.html", "back.html")
    assert (tmp_path / "back.html").read_text() == "hello"
    assert mac.run("forward", "web", "0:http", "--", sys.executable, "-c", FETCH).startswith("hello")
    assert "piped" in mac.run("once", "web", "sh", "-c", "cat; exit 4", stdin="piped", code=4)
    mac.run("env", "set", "web", "GREETING=hi")
    assert "GREETING" in mac.run("env", "list", "web")
    mac.run("var", "put", "app/db", "password=secret")
    assert mac.run("var", "get", "-item", "password", "app/db") == "secret"


@pytest.mark.root
@pytest.mark.docker
def test_deploy_builds_and_uploads_a_compose_project(make_site, tmp_path):
    site = make_site()
    site.write("one", {"web": IDLE | {"build": ".", "env_file": ".env", "volumes": ["./conf:/conf:ro"]}})
    (site.project / ".env").write_text("KEY=value\n")
    (site.project / "conf").mkdir()
    (site.project / "conf/file").write_text("two")
    mac = Mac(site.project, ENCAMP_ADDR=address_of(site.agent, "http"), DOCKER_HOST=site.laptop.endpoint)
    mac.env["HOME"] = str(tmp_path)
    assert 'Job "shop" is up' in mac.run("deploy")
    assert mac.run("exec", "shop/web", "sh", "-c", "cat /content /conf/file; echo $KEY") == "onetwovalue\n"
    mac.run("job", "stop", "shop")

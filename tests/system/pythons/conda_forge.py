"""The wheel on the oldest and the newest supported Python from conda-forge: `make test-pythons`.

Those builds lack system calls that a distribution's Python has. The name of the file keeps it out of the other test
runs, because it downloads both Pythons and all dependencies.
"""

import configparser
import io
import os
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from tests.support.harness import Agent, wait_for
from tests.support.webkit import Web, serving
from tests.support.wheels import ROOT, copy_checkout

_setup = configparser.ConfigParser()
_setup.read(ROOT / "setup.cfg")
VERSIONS = [
    line.split()[-1] for line in _setup["metadata"]["classifiers"].splitlines() if "Python :: 3." in line
]
JOB = """
job "{driver}" {{
  type = "batch"
  group "g" {{
    task "t" {{
      driver = "{driver}"
      artifact {{
        source = "{url}"
      }}
      template {{
        data        = "from a template of {{{{ env \\"NOMAD_JOB_NAME\\" }}}}\\n"
        destination = "local/rendered"
      }}
      config {{
        command = "/bin/cat"
        args    = ["local/rendered", "local/unpacked"]
      }}
    }}
  }}
}}
"""


def run(*words):
    subprocess.run(list(map(str, words)), check=True)


def archive():
    packed, content = io.BytesIO(), b"from an artifact\n"
    with tarfile.open(fileobj=packed, mode="w:gz") as tar:
        info = tarfile.TarInfo("unpacked")
        info.size = len(content)
        tar.addfile(info, io.BytesIO(content))
    return packed.getvalue()


@pytest.fixture(scope="module")
def wheel(tmp_path_factory):
    work = tmp_path_factory.mktemp("wheel")
    run(sys.executable, "-m", "pip", "wheel", "-q", "--no-deps", "-w", work, copy_checkout(work / "source"))
    return next(work.glob("encamp-*.whl"))


@pytest.fixture(scope="module", params=[VERSIONS[0], VERSIONS[-1]])
def python(request, wheel, tmp_path_factory):
    """The Python of a new virtual environment that has the wheel."""
    base = Path(os.environ["ENCAMP_TEST_CACHE"], "conda", request.param)
    if not (base / "bin/python").exists():
        assert shutil.which("micromamba"), "install micromamba, which downloads the Pythons"
        run("micromamba", "create", "-yq", "-p", base, "-c", "conda-forge", f"python={request.param}")
    venv = tmp_path_factory.mktemp("venv")
    run(base / "bin/python", "-m", "venv", venv)
    run(venv / "bin/pip", "install", "-q", wheel)
    return venv / "bin/python"


def test_jobs_with_a_template_and_an_artifact_run(python, tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "executable", str(python))
    # the harness would put the checkout on the path, before the wheel
    monkeypatch.setattr("tests.support.harness.environment", lambda: {"PATH": os.environ["PATH"]})
    agent = Agent(tmp_path)
    try:
        agent.start()
        with serving(Web({"/files.tar.gz": archive()})) as web:
            url = f"http://127.0.0.1:{web.server_address[1]}/files.tar.gz"
            for driver in ("raw_exec", "exec"):
                agent.run("job", "run", "-detach", agent.job(JOB.format(driver=driver, url=url)))
                wait_for(
                    f"the task of {driver}",
                    lambda name=driver: [each["ClientStatus"] for each in agent.allocs(name)] == ["complete"],
                    detail=agent.tail,
                )
                said = agent.run("alloc", "logs", agent.allocs(driver)[0]["ID"]).stdout
                assert said == f"from a template of {driver}\nfrom an artifact\n"
        assert agent.stop() == 0
        assert "Traceback" not in agent.log.read_text() and "Warning:" not in agent.log.read_text()
    finally:
        agent.clean_up()

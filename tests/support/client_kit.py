"""For the tests of the Python client: its manual, its distributions, and an agent that has invited a user."""

import json
import re
import subprocess
import sys
from pathlib import Path

from contrib.cluster import local
from tests import ROOT
from tests.support.harness import environment, wait_for
from tests.support.wheels import copy_checkout

CLIENT = ROOT / "contrib/client"


def manual_blocks(language):
    page = (ROOT / "docs/manual/python.md").read_text()
    return re.findall(rf"```{language}\n(.*?)```", page, re.DOTALL)


def write_files(texts, folder=Path()):
    for name, text in texts.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def build_client(folder):
    """Returns the sdist, and the wheel that was built from it."""
    sources = copy_checkout(folder / "sources") / "contrib/client"
    subprocess.run([sys.executable, "-m", "build", "--outdir", folder, sources], check=True, timeout=300)
    return next(folder.glob("*.tar.gz")), next(folder.glob("*.whl"))


def https_authority(agent):
    """The CA's certificate. The cluster creates it a moment after its first agent is up."""
    return wait_for("the CA", lambda: agent.run("cluster", "ca", check=False).stdout, detail=agent.tail)


class ProtectedAgent:
    """`config_home` has the context of a user with the policy of the manual."""

    #: the settings with which `cluster init` protects the API.
    CONFIG = "acl {\n  enabled = true\n  require_token = true\n}\ntls { auto = true }\n"

    def __init__(self, agent):
        self.agent = agent
        https_authority(agent)
        self.admin_token = agent.json("acl", "bootstrap", "-json")["SecretID"]
        agent.run("acl", "policy", "apply", "airflow", "-", stdin=manual_blocks("hcl")[0])
        invitation = agent.json("cluster", "invite", "alice", "-policy", "airflow", "-json")["Text"]
        self.config_home = agent.directory / "config"
        imported = local.execute(
            [sys.executable, "-m", "daemon.cli.main", "context", "import", invitation],
            env=environment() | {"XDG_CONFIG_HOME": str(self.config_home)},
            cwd=agent.directory,
            input=None,
            timeout=60,
        )
        assert imported.returncode == 0, imported.stderr
        context = json.loads((self.config_home / "encamp/contexts.json").read_text())["contexts"]["encamp"]
        self.url = context["address"]
        self.authority = Path(context["tls"]["ca-cert"])

"""The commands of the manual's page about the service."""

import re

from tests import ROOT

PAGE = "".join(
    (ROOT / f"docs/manual/{each}.md").read_text() for each in ("manual-setup", "systemd", "clusters")
)


def block(heading: str, kind: str = "shell") -> list[str]:
    """The blocks of a section."""
    (section,) = (part for part in PAGE.split("\n## ") if part.startswith(heading + "\n"))
    found = re.findall(rf"^```{kind}\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)
    assert found, (heading, kind)
    return found


def single_server() -> str:
    """The commands for one of three servers, changed for a single one at an address that every machine has."""
    (server,) = block("Three servers and their nodes", "shell server")
    alone = server.replace("= 3", "= 1").replace("10.0.0.1", "127.0.0.1")
    return re.sub(r"  server_join \{.*?^  \}\n", "", alone, flags=re.MULTILINE | re.DOTALL)

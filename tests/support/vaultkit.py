"""Jobs with a `vault` block on a real agent, and the search for their secrets in all that the agent shows or stores."""

import base64
import re
import tarfile
import urllib.error
import urllib.request
from contextlib import suppress
from datetime import UTC, datetime

from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from cryptography.x509.verification import PolicyBuilder, Store

from tests.support.agent_fixtures import BOTH_ROLES, WITH_RAW_EXEC
from tests.support.harness import LIMIT_S, wait_for
from tests.support.jobs import service, with_pid

NAME = "shop.example.com"
#: of an agent that keeps its data, logs all it can, and serves Consul's API with one public key.
CONFIG = (
    BOTH_ROLES
    + WITH_RAW_EXEC
    + """
log_level = "DEBUG"
consul {
  serve              = true
  http_port          = 0
  dns_port           = 0
  dns_address        = ""
  public_kv_prefixes = ["public"]
}
"""
)
ISSUE = f'"pki/issue/web" "common_name={NAME}" "ip_sans=127.0.0.1" "ttl=1h"'
#: the same call, as a second template may write it.
REORDERED = f'"pki/issue/web" "ttl=1h" "ip_sans=127.0.0.1" "common_name={NAME}"'


def template(name, text, more=""):
    """A template in `secrets/` that reacts at once."""
    return (
        f'template {{\ndestination = "secrets/{name}"\nsplay = "0s"\nwait {{ min = "100ms" }}\n{more}\n'
        f"data = <<END\n{text}\nEND\n}}\n"
    )


def shop(vault='policies = ["shop"]', more=""):
    """A job in the shapes that real files have: both versions of the key-value store, a certificate and its key from
    separate calls, and a `secret` block. When it gets SIGUSR1, it prints its secrets and fails."""
    blocks = [
        f"vault {{\n{vault}\n}}\n",
        'secret "db" {\nprovider = "vault"\npath = "secret/data/default/shop/db"\nconfig { engine = "kv_v2" }\n}\n',
        'env { FROM_BLOCK = "${secret.db.password}" }\nrestart { delay = "100ms" }\n',
        'service { name = "shop" }\n',
        template("env", 'V2={{ with secret "secret/data/default/shop/db" }}{{ .Data.data.password }}{{ end }}\n'
                 'SHORT={{ with secret "secret/default/shop/db" }}{{ .Data.data.password }}{{ end }}\n'
                 'V1={{ with secret "old.example/mail" }}{{ .Data.password }}{{ end }}\n'
                 'LISTED={{ range secrets "secret/default/shop" }}{{ . }}{{ end }}', "env = true"),
        template("cert.pem", f"{{{{ with secret {ISSUE} }}}}{{{{ .Data.certificate }}}}{{{{ end }}}}"),
        template("ca.pem", f"{{{{ with secret {ISSUE} }}}}{{{{ .Data.issuing_ca }}}}{{{{ end }}}}"),
        template("key.pem", f"{{{{ with secret {REORDERED} }}}}{{{{ .Data.private_key }}}}{{{{ end }}}}"),
        template("both.pem", f"{{{{ with pkiCert {ISSUE} }}}}{{{{ .Cert }}}}{{{{ .CA }}}}{{{{ .Key }}}}{{{{ end }}}}"),
        more,
    ]  # fmt: skip
    script = (
        "trap 'cat secrets/key.pem secrets/env secrets/vault_token >&2; exit 1' USR1; "
        "env > secrets/new; mv secrets/new secrets/seen; while :; do sleep 0.1; done"
    )
    return service("shop", args=with_pid(script), task="".join(blocks))


class Task:
    """The only task of a job."""

    def __init__(self, agent, job):
        self._agent = agent
        self.alloc = wait_for("an allocation", lambda: agent.allocs(job), detail=agent.tail)[0]["ID"]
        self.folder = agent.data_dir / "alloc" / self.alloc / "t"

    def read(self, name):
        """A file in `secrets/`; "" while there is none."""
        with suppress(FileNotFoundError):
            return (self.folder / "secrets" / name).read_text().strip()
        return ""

    def environment(self):
        return dict(line.partition("=")[::2] for line in self.read("seen").splitlines())

    def events(self):
        state = (self._agent.json("alloc", "status", "-json", self.alloc)["TaskStates"] or {}).get("t", {})
        return [
            f"{each['Type']}: {each['DisplayMessage']} {each['Details']}" for each in state.get("Events", ())
        ]

    def event(self, words):
        """The latest event with these words, as soon as there is one."""
        return self.until(
            f"an event with {words!r}", lambda: [each for each in self.events() if words in each]
        )[-1]

    def until(self, what, condition):
        return wait_for(what, condition, detail=lambda: "\n".join([*self.events(), self._agent.tail()]))


def verify(certificate, key, root):
    """Raises, unless the certificate is valid for `NAME` under this root, and is that of this key."""
    leaf = x509.load_pem_x509_certificate(certificate.encode())
    store = Store(x509.load_pem_x509_certificates(root.encode()))
    PolicyBuilder().store(store).time(datetime.now(UTC)).build_server_verifier(x509.DNSName(NAME)).verify(
        leaf, []
    )
    assert load_pem_private_key(key.encode(), None).public_key() == leaf.public_key()


def key_line(pem):
    """The first line of a private key, which is enough to recognise it."""
    return re.search(r"PRIVATE KEY-----\n(.*)", pem)[1]


def _of_consul(agent):
    """All that Consul's API tells about services and keys."""
    url = re.findall(r"Consul API listening on (http://127[\d.:]+)", agent.log.read_text())[-1]

    def get(path):
        try:
            with urllib.request.urlopen(f"{url}/v1/{path}", timeout=LIMIT_S) as response:
                return response.read()
        except urllib.error.HTTPError as error:
            with error:
                return error.read()

    agent.run("var", "put", "public/shown", "word=anybody may read this")
    wait_for("the public key", lambda: b"public/shown/word" in get("kv/?recurse"))
    paths = """kv/?recurse kv/secret/?recurse kv/secret/default/shop/db/password?raw kv/old.example/mail/password?raw
        kv/public/../old.example/mail/password?raw agent/self agent/services catalog/nodes catalog/service/shop
        health/service/shop health/state/any"""
    return {path: get(path) for path in paths.split()}


def leaks(agent, task, planted):
    """The places that have one of these values in clear text or in base64.

    The task's own `secrets/` and its own output are where they belong.
    """
    bundle, backup = agent.directory / "debug.tar.gz", agent.directory / "backup.snap"
    agent.run("operator", "debug", "-duration", "100ms", "-output", str(bundle))
    agent.run("operator", "snapshot", "save", str(backup))
    places = {"log": agent.log.read_bytes(), "backup": backup.read_bytes()}
    with tarfile.open(bundle) as archive:
        places |= {each.name: archive.extractfile(each).read() for each in archive}
    for command in (
        ("alloc", "status", "-json", task.alloc), ("job", "inspect", "shop"), ("job", "status", "-json", "shop"),
        ("node", "status", "-self", "-json"), ("var", "list"),
    ):  # fmt: skip
        places[" ".join(command)] = agent.run(*command).stdout.encode()
    for path in agent.data_dir.rglob("*"):
        if path.is_file() and path.parent not in (task.folder / "secrets", task.folder.parent / "alloc/logs"):
            with suppress(FileNotFoundError):
                places[str(path)] = path.read_bytes()
    assert any(name.endswith("state.db") for name in places)
    places |= _of_consul(agent)
    assert all(len(each) > 8 for each in planted)
    forms = {form: each for each in planted for form in (each.encode(), base64.b64encode(each.encode())[:-4])}
    return [(name, each) for name, data in places.items() for form, each in forms.items() if form in data]

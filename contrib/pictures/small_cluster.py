"""The real cluster of the pictures: a server with ACLs and three nodes on this machine, and jobs in trouble."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import NamedTuple

from contrib.cluster.local import LocalCluster
from tests.support.harness import wait_for
from tests.support.own_network import own_network

_SERVE = (
    "i=0; while :; do i=$((i+1)); echo GET /cart/$i 200; [ $((i % 7)) = 0 ] && echo WARN slow query >&2; "
    "seq $((i % 5))00000 >/dev/null; sleep 2; done"
)
_FAIL = "echo 'could not connect to db-2:5432: connection refused' >&2; exit 1"
_NODE = "client {\n  cpu_total_compute = 8000\n  memory_total_mb = 8192\n"
_QUOTA = """name = "shop"
description = "Production of the shop"
limit {
  region = "global"
  region_limit {
    cpu    = 2000
    memory = 2048
  }
}
"""
# nothing contacts the provider before somebody signs in
_OIDC = '{"OIDCDiscoveryURL": "https://sso.example", "OIDCClientID": "encamp", "AllowedRedirectURIs": ["https://encamp.example/"]}'


class Site(NamedTuple):
    """A cluster to take pictures of."""

    #: of its web page.
    url: str
    #: what commands need to reach it.
    environment: dict[str, str]
    #: the id of a job that runs.
    job: str


def _group(name: str, count: int, memory: int, script: str = _SERVE, more: str = "") -> str:
    return f"""
  group "{name}" {{
    count = {count}
    {more}
    network {{
      port "http" {{}}
    }}
    service {{
      name     = "${{JOB}}-{name}"
      port     = "http"
      provider = "nomad"
      tags     = ["internal"]
    }}
    task "server" {{
      driver = "raw_exec"
      config {{
        command = "/bin/sh"
        args    = ["-c", "{script}"]
      }}
      resources {{
        cpu    = {memory // 2}
        memory = {memory}
      }}
    }}
  }}
"""


def _fill(cluster: LocalCluster, environment: dict[str, str]) -> None:
    def run(command: str, text: str = "") -> str:
        path = cluster.directory / "input.hcl"
        path.write_text(text)
        done = cluster.run(*command.split(), *[str(path)] * bool(text), environment=environment)
        assert done.returncode in (0, 2), done.stderr
        return done.stdout

    def job(name: str, body: str, options: str = "-detach", canary: int = 0) -> None:
        update = (
            f'  update {{\n    min_healthy_time = "1s"\n    max_parallel = 2\n    canary = {canary}\n  }}\n'
        )
        run(f"job run {options}", f'job "{name}" {{\n{"" if "batch" in body else update}{body}}}\n')

    def after(group: str) -> str:
        return f'depends_on {{\n      group = "{group}"\n    }}'

    wait_for("the nodes", lambda: run("node status").count(" ready") == len(cluster.nodes))
    run("quota apply", _QUOTA)
    run("namespace apply", 'name = "shop"\nquota = "shop"\ndescription = "The team of the web shop"\n')
    run("node pool apply", 'node_pool "gpu" {\n  description = "Machines for training"\n}\n')
    run("volume create", 'name = "orders"\n')
    run("acl policy apply deploy", 'namespace "shop" {\n  policy = "write"\n}\n')
    run("acl token create -name shop-ci -policy deploy -ttl 8h")
    method = ("-name", "company", "-type", "OIDC", "-max-token-ttl", "8h", "-token-locality", "local")
    cluster.run(
        "acl", "auth-method", "create", *method, "-config", _OIDC, environment=environment
    ).check_returncode()
    run("var put nomad/jobs/web user=shop password=example")
    job("web", _group("app", 4, 512), "", canary=1)
    job("web", _group("app", 4, 768), canary=1)
    job("billing", _group("api", 2, 1024))
    job("search", _group("api", 3, 1536))
    job("sessions", _group("api", 3, 256), "-detach -namespace shop")
    job("images", _group("resize", 2, 12_000))
    job(
        "export",
        '  type = "batch"\n  parameterized {\n    meta_required = ["day"]\n  }\n' + _group("csv", 1, 64),
    )
    shop = _group("db", 1, 512, _FAIL) + _group("api", 2, 256, more=after("db"))
    job("checkout", shop + _group("front", 2, 256, more=after("api")))
    wait_for("the canary", lambda: "promotion" in run("job why web"))


@contextmanager
def small_cluster() -> Iterator[Site]:
    """Start it and fill it. As root, this thread moves to a network of its own."""
    with own_network() if os.geteuid() == 0 else nullcontext(), tempfile.TemporaryDirectory() as top:
        cluster = LocalCluster(Path(top), servers=1, nodes=3)
        cluster.write()
        try:
            for name, member in cluster.members.items():
                config = member.place / "agent.hcl"
                acl = "acl { enabled = true }\n" if name in cluster.servers else ""
                config.write_text(config.read_text().replace("client {\n", _NODE) + acl)
                member.start()
            token = wait_for("a leader", lambda: cluster.read("acl", "bootstrap", "-json"))["SecretID"]
            environment = cluster.environment() | {"ENCAMP_TOKEN": token}
            _fill(cluster, environment)
            yield Site(f"http://{cluster.servers['server1'].address}:4646/ui/", environment, "web")
        finally:
            cluster.stop()

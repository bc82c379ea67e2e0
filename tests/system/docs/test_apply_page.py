"""`encamp apply` with a real agent and real git: the guide, and bad luck."""

import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from contrib.cluster.local import ENCAMP
from tests import ROOT
from tests.support.agent_fixtures import dev_agent, make_agent, private_runtime_directory
from tests.support.harness import wait_for

__all__ = ["dev_agent", "make_agent", "private_runtime_directory"]
pytestmark = pytest.mark.timeout(300)

PAGE = (ROOT / "docs/manual/apply.md").read_text()


def job(name, word="1", top="", command="exec sleep 1000"):
    return f"""job "{name}" {{
      {top}
      group "g" {{
        {"" if "batch" in top else 'update { min_healthy_time = "100ms" }'}
        restart {{ attempts = 0 }}
        reschedule {{
          attempts  = 0
          unlimited = false
        }}
        task "t" {{
          driver = "raw_exec"
          config {{
            command = "/bin/sh"
            args    = ["-c", "echo {word}; {command}"]
          }}
        }}
      }}
    }}
    """


def write(folder, **files):
    """`__` in a name stands for a dot; None removes the file."""
    folder.mkdir(parents=True, exist_ok=True)
    for name, text in files.items():
        file = folder / (name.replace("__", ".") + ".hcl")
        file.unlink() if text is None else file.write_text(text)
    return str(folder)


def jobs(agent, *more):
    return {
        each["ID"]: each["Version"] for each in agent.json("job", "status", "-json", "-namespace", "*", *more)
    }


def test_a_folder_is_applied_checked_and_pruned(dev_agent):
    agent, shop = dev_agent, dev_agent.directory / "shop"
    team = 'namespace = "team"\n'
    agent.run("job", "run", "-detach", agent.job(job("older")))
    folder = write(
        shop,
        team__namespace='name = "team"\nquota = "small"',
        small__quota='name = "small"\nlimit {\nregion = "global"\nregion_limit { cpu = 2000 }\n}',
        big__pool='node_pool "big" {}',
        data__volume='name = "data"',
        a__nomad='variable "word" {}\n' + job("a", "${var.word}", team + 'depends_on { job = "b" }'),
        a__vars='word = "first"',
        b=job("b", top=team),
        older__nomad=job("older", "2").replace('group "g" {', 'group "g" {\ncount = 1'),
    )
    assert "add -yes" in agent.run("apply", folder, check=False).stderr and jobs(agent) == {"older": 0}
    said = agent.run("apply", "-yes", folder).stdout
    assert "6 to create, 1 to update" in said and said.index('Created the job "b"') < said.index(
        'Created the job "a"'
    )
    assert "first" in agent.run("job", "logs", "-namespace", "team", "a").stdout
    assert "0 to create, 0 to update, 0 to remove, 7 unchanged" in agent.run("apply", "-check", folder).stdout
    agent.run("job", "scale", "-detach", "older", "2")
    drift = agent.run("apply", "-check", folder, check=False)
    assert drift.returncode == 2 and '~ job "older"' in drift.stdout and "Count" in drift.stdout

    write(shop, b=job("b", "2", team), x__nomad="job {", y__pool="nonsense = 1")
    said = agent.run("apply", "-yes", folder, check=False).stderr
    assert "x.nomad.hcl:1" in said and "y.pool.hcl:1" in said and jobs(agent)["b"] == 0

    for each in shop.iterdir():
        each.unlink()
    assert "declares nothing" in agent.run("apply", "-yes", "-prune", folder, check=False).stderr
    elsewhere = write(agent.directory / "other/shop", c=job("c"))
    assert "comes from" in agent.run("apply", "-yes", "-prune", elsewhere, check=False).stderr
    write(shop, c=job("c"))

    def is_pruned():
        return "stays until" not in agent.run("apply", "-yes", "-prune", folder).stderr

    wait_for("the namespace to be removed", is_pruned, 60)
    assert jobs(agent).keys() == {"c", "older"} and len(agent.json("volume", "list", "-json")) == 1
    assert [each["Name"] for each in agent.json("namespace", "list", "-json")] == ["default"]


@pytest.mark.long
def test_runs_at_once_jobs_that_end_and_jobs_of_others(dev_agent):
    agent, shop = dev_agent, dev_agent.directory / "shop"
    folder = write(shop, once=job("once", top='type = "batch"', command="true"), a=job("a"), b=job("b"))
    with ThreadPoolExecutor() as pool:
        said = [each.stdout for each in pool.map(lambda _: agent.run("apply", "-yes", folder), range(3))]
    assert sum("3 to create" in each for each in said) == 1 and set(jobs(agent).values()) == {0}
    agent.run("system", "gc")
    agent.run("job", "stop", "-purge", "a")
    agent.run("job", "run", "-detach", agent.job(job("a")))
    write(shop, a=None)
    assert "0 to create, 0 to update, 0 to remove" in agent.run("apply", "-yes", "-prune", folder).stdout
    assert jobs(agent).keys() == {"a", "b"}
    done = agent.run("apply", "-yes", write(shop, b=job("b", command="exit 1")), check=False)
    assert done.returncode == 1 and "encamp job why -namespace default b" in done.stderr


def test_a_job_follows_a_repository_with_its_own_identity(make_agent):
    agent = make_agent("acl { enabled = true }").start()
    token = ("-token", agent.json("acl", "bootstrap", "-json")["SecretID"])
    repository = agent.directory / "ops"

    def git(*words):
        line = ["git", "-C", repository, "-c", "user.name=a", "-c", "user.email=a@example.test", *words]
        return subprocess.run(line, capture_output=True, text=True, check=True).stdout.strip()

    def commit(**files):
        write(repository, **files)
        git("init", "-q"), git("add", "-A"), git("commit", "-qm", "change")
        return git("rev-parse", "HEAD")

    def wait_for_note(name, words):
        def noted():
            return agent.run("var", "get", *token, "-item", name, "encamp/apply/cluster", check=False).stdout

        def log():
            return agent.run("job", "logs", *token, "-stderr", "watch", check=False).stdout

        wait_for(f"{words} in {name}", lambda: words in noted(), 60, log)

    first = commit(web=job("web"), mine__policy='operator { policy = "write" }')
    policy = agent.job(re.search(r"<<'END'\n(.*?)END", PAGE, re.DOTALL)[1], "deploy.hcl")
    agent.run("acl", "policy", "apply", *token, "-namespace", "default", "-job", "watch", "deploy", policy)
    given = (f"-var={each}" for each in (f"repository={repository}", f"encamp={ENCAMP}", "interval=300ms"))
    agent.run("job", "run", *token, "-detach", *given, str(ROOT / "contrib/apply/watch.nomad.hcl"))
    wait_for_note("commit", first)
    second = commit(web=job("web", "second"))
    wait_for_note("commit", second)
    wait_for("the new task", lambda: "second" in agent.run("job", "logs", *token, "web", check=False).stdout)
    assert second in agent.run("job", "history", *token, "web").stdout

    commit(web=job("web", "third"), bad__nomad="job {")
    wait_for_note("error", "bad.nomad.hcl:1")
    (repository / "link").symlink_to(policy)
    commit(bad__nomad=job("bad", '${file("link")}'))
    wait_for_note("error", "points outside")
    assert jobs(agent, *token) == {"watch": 0, "web": 1}
    assert "mine" not in agent.run("acl", "policy", "list", *token).stdout
    (repository / "link").unlink()
    wait_for_note("commit", commit(web=None, bad__nomad=job("good")))
    wait_for("the old job to be pruned", lambda: jobs(agent, *token).keys() == {"watch", "good"}, 60)

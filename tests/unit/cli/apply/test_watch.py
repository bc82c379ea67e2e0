"""`apply -watch`, poll by poll, with real git."""

import json

import pytest

from daemon.cli.apply.folder import Folder
from tests.support.cli.repository import repository
from tests.support.cli.two_regions import in_regions, job_text, regions

__all__ = ["regions", "repository"]

SERVICE = "services:\n  app:\n    image: busybox:1\n"


def test_a_later_poll_prunes_when_the_jobs_are_healthy_also_after_a_restart(repository, regions):
    poll = repository.watcher()
    repository.commit({"a/web.hcl": job_text("old")})
    poll()
    repository.commit({"a/web.hcl": job_text("new")})
    assert "nothing is removed until" in poll() and not regions.stopped
    regions.sleep(20)
    assert 'Removed the job "old"' in repository.watcher()()


def test_a_job_that_is_submitted_between_two_polls_stays(repository, regions, encamp, tmp_path):
    poll = repository.watcher()
    repository.commit({"a/web.hcl": job_text("old")})
    poll()
    repository.commit({"a/web.hcl": job_text("new")})
    poll(), regions.sleep(20)
    (tmp_path / "by-hand.hcl").write_text(job_text("old", "priority = 60"))
    assert encamp("job", "run", "-detach", str(tmp_path / "by-hand.hcl")).code == 0
    assert 'job "old" is not pruned: it was changed' in poll()
    assert poll() == "" and not regions.stopped


def test_a_file_moves_to_a_watcher_that_has_not_polled_yet(repository, regions):
    a, b = repository.watcher("a"), repository.watcher("b")
    repository.commit({"a/a.hcl": job_text("a"), "a/web.hcl": job_text("web"), "b/b.hcl": job_text("b")})
    a(), b(), regions.sleep(20)
    repository.commit({"a/web.hcl": None, "b/web.hcl": job_text("web")})
    assert 'the folder of the set "b" declares it' in a() and not regions.stopped


def test_jobs_that_move_into_a_submodule_stay(repository, regions):
    poll = repository.watcher()
    repository.commit({"a/a.hcl": job_text("a"), "a/apps/web.hcl": job_text("web")})
    poll(), regions.sleep(20)
    repository.git("rm", "-rq", "--cached", "a/apps")
    for words in (("init", "-q"), ("add", "-A"), ("commit", "-qm", "apps")):
        repository.git("-C", "a/apps", *words)
    repository.commit({".gitmodules": '[submodule "apps"]\n\tpath = a/apps\n\turl = ./apps\n'})
    assert "submodule" in poll() and not regions.stopped


def test_the_end_of_a_batch_job_is_recorded(repository, regions, encamp):
    poll = repository.watcher()
    repository.commit({"a/once.hcl": job_text("once", 'type = "batch"', "failed")})
    poll(), regions.sleep(20), poll()
    assert encamp("var", "get", "-item", "job//default/once", "encamp/apply/a").out.split()[-1] == "failed"


def test_a_bad_commit_is_reported_and_the_next_one_applied(repository, regions, monkeypatch):
    poll = repository.watcher()
    repository.commit({"a/compose.yaml": SERVICE + '    environment: {PASSWORD: "${SECRET}"}\n'})
    assert "error: the variable SECRET is not set" in poll() and not regions.job("a")
    (repository.path / "a/site").mkdir()
    (repository.path / "a/site/loop").symlink_to(".")
    repository.commit({"a/compose.yaml": SERVICE + '    volumes: ["./site:/site:ro"]\n'})
    assert "link that points back" in poll()
    repository.commit({"a/compose.yaml": None, "a/web.hcl": job_text("web")})
    with monkeypatch.context() as patch:
        patch.setattr(Folder, "read", lambda _: 1 / 0)
        assert "was not applied: ZeroDivisionError" in poll()
    repository.commit({"a/db.hcl": job_text("db")})
    assert "is applied" in poll() and regions.job("web")


@pytest.mark.thorough
def test_healing_undoes_changes_by_hand_except_counts_that_the_file_leaves_open(repository, regions, encamp):
    poll, fixed = repository.watcher(heals=True), job_text("fixed").replace('"g" {', '"g" {\ncount = 1')
    repository.commit({"a/open.hcl": job_text("open"), "a/fixed.hcl": fixed, "a/compose.yaml": SERVICE})
    poll(), regions.sleep(20)
    assert poll() == ""
    for name in ("open", "fixed"):
        assert encamp("job", "scale", "-detach", name, "3").code == 0
    encamp("job", "stop", "-detach", "-purge", "a")
    assert "1 to create, 1 to update" in poll() and poll() == ""
    repository.commit({"a/open.hcl": job_text("open", "priority = 60")})
    assert "Count" not in poll() and regions.job("open").priority == 60
    assert [regions.job(name).task_groups[0].count for name in ("open", "fixed")] == [3, 1]
    repository.commit({"a/open.hcl": 'job "open" {'})
    encamp("job", "stop", "-detach", "fixed")
    assert "not applied" in poll() and poll() == "" and regions.job("fixed").stop


@pytest.mark.parametrize("top", ["", in_regions("east", "west")])
@pytest.mark.sampled
def test_healing_leaves_an_automatic_revert_until_the_next_commit(repository, regions, encamp, top):
    poll, top = repository.watcher(heals=True), top + "update { auto_revert = true }"
    for end in ("", "failed"):
        repository.commit({"a/web.hcl": job_text("web", top, end)})
        poll(), regions.sleep(30)
    assert "not healed" in poll() and poll() == "" and regions.job("web").reverts_to == 0
    encamp("job", "stop", "-detach", "web")
    poll = repository.watcher(heals=True)
    assert "not healed" in poll() + poll() and regions.job("web").stop
    repository.commit({"a/web.hcl": job_text("web", top)})
    poll(), regions.sleep(30), encamp("job", "stop", "-detach", "web")
    assert "Healing" in poll()


@pytest.mark.thorough
def test_healing_repeats_no_batch_job_and_keeps_a_removal_due(repository, regions, encamp):
    poll = repository.watcher(heals=True)
    repository.commit(
        {"a/web.hcl": job_text("old"), "a/once.hcl": job_text("once", 'type = "batch"', "complete")}
    )
    poll(), regions.sleep(20), poll()
    repository.commit({"a/web.hcl": job_text("new")})
    poll(), encamp("job", "stop", "-detach", "new")
    assert "Healing" in poll()
    regions.sleep(20)
    assert 'Removed the job "old"' in poll()
    encamp("job", "stop", "-detach", "once")
    assert poll() == ""


@pytest.mark.parametrize(("end", "said"), [("failed", "not healed"), ("", "Healing")])
@pytest.mark.sampled
def test_healing_undoes_a_manual_revert_unless_the_deployment_had_failed(
    repository, regions, encamp, end, said
):
    poll = repository.watcher(heals=True)
    for text in (job_text("web"), job_text("web", 'priority = 60\nupdate { progress_deadline = "0s" }', end)):
        repository.commit({"a/web.hcl": text})
        poll(), regions.sleep(30)
    assert encamp("job", "revert", "-detach", "web", "0").code == 0
    assert said in poll()


@pytest.mark.parametrize(
    ("text", "is_refused"), [(job_text("web"), False), ("job {", True)], ids=["applied", "refused"]
)
def test_the_error_of_an_unreachable_repository_leaves_the_record_when_it_is_back(
    repository, encamp, text, is_refused
):
    def error():
        return json.loads(encamp("var", "get", "-out", "json", "encamp/apply/a").out)["Items"].get(
            "error", ""
        )

    poll = repository.watcher()
    repository.commit({"a/web.hcl": text})
    poll()
    before = error()
    assert bool(before) == is_refused
    away = repository.path.rename(repository.path.with_name("away"))
    poll()
    assert error() not in ("", before)
    away.rename(repository.path)
    poll()
    assert error() == before

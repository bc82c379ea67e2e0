"""Which tasks fail when one of their processes is killed for lack of memory."""

import pytest

from daemon.api import catalog as api
from daemon.jobspec.parse import parse_job
from daemon.model.enums import JobType
from daemon.server.admission import oom_default
from tests.support.serverkit import make_job

JOB = """
job "web" {
  type = "%s"
  group "g" {
    %s
    task "t" {
      driver = "raw_exec"
      config { command = "true" }
      %s
    }
  }
}
"""


async def stored(kit, job):
    await kit.call(api.JOB_REGISTER, api.JobRegisterRequest(job=job))
    return kit.server.context.state.job("default", job.id)


@pytest.mark.parametrize(
    ("kind", "of_group", "of_task", "fails"),
    [
        ("batch", "", "", True),
        ("service", "once = true", "", True),
        ("service", 'schedule { cron = "0 3 * * *" }', "", True),
        ("batch", "", "fail_on_oom = false", False),
        ("service", "", "", False),
    ],
)
async def test_what_is_meant_to_complete_fails_unless_it_opts_out(kit, kind, of_group, of_task, fails):
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level > 1)
    job = parse_job(JOB % (kind, of_group, of_task), filename="job.hcl").job
    assert (await stored(kit, job)).tasks[0].fails_on_oom == fails
    assert (await stored(kit, job)).version == 0


async def test_a_job_from_before_the_default_gets_it_with_its_next_change(kit, monkeypatch):
    job = make_job(type=JobType.BATCH)
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(oom_default, "_needs_default", lambda *about: False)
        await stored(kit, job)
    unchanged = await stored(kit, job)
    assert (unchanged.version, unchanged.tasks[0].fails_on_oom) == (0, False)
    changed = await stored(kit, make_job(type=JobType.BATCH, task={"env": {"A": "1"}}))
    assert changed.tasks[0].fails_on_oom

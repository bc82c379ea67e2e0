"""A command that is killed after any of its requests leaves the old state or the new one, and can be repeated."""

import json
import time
from itertools import count

import pytest

from daemon.api import catalog as api
from tests.support.cli.two_regions import job_text, regions

__all__ = ["regions"]

#: the command, then the job's code and value after it, its exit code, and the versions that it adds.
CHANGES = {
    "a release": (("deploy", "three.hcl"), ("three", "old"), 0, 1),
    "a release that fails": (("deploy", "crash.hcl"), ("two", "old"), 1, 2),
    "a value": (("env", "set", "{job}", "KEY=new"), ("two", "new"), 0, 1),
    "a rollback": (("rollback", "{job}"), ("one", "old"), 0, 1),
    "a revert": (("job", "revert", "{job}", "1"), ("one", "old"), 0, 1),
    "a purge": (("job", "stop", "-purge", "{job}"), None, 0, 0),
    "a purge with data": (("job", "stop", "-purge", "-volumes", "-yes", "{job}"), None, 0, 0),
}


class Killed(BaseException):
    pass


@pytest.mark.thorough
@pytest.mark.parametrize("change", CHANGES)
def test_the_same_command_then_ends_with_the_true_verdict(encamp, regions, tmp_path, monkeypatch, change):
    words, expected, exit_code, added = CHANGES[change]
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(time, "sleep", regions.sleep)
    call = regions.call

    def prepare(job):
        for code in ("one", "two", "three", "crash"):
            top = f'meta {{ code = "{code}" }}\nupdate {{ auto_revert = true }}'
            (tmp_path / f"{code}.hcl").write_text(job_text(job, top, end="failed" * (code == "crash")))
        for step in (("deploy", "one.hcl"), ("env", "set", job, "KEY=old"), ("deploy", "two.hcl")):
            encamp(*step, "-detach")
            regions.sleep(2)

    def state(job):
        if regions.job(job) is None:
            return None
        listed = encamp("env", "list", "-values", "-json", job)
        return regions.job(job).meta["code"], json.loads(listed.out)[0]["Value"]

    def run_killed(command, after):
        """Returns whether it was killed."""
        requests = count(1)

        def dying(*request, **options):
            try:
                return call(*request, **options)
            finally:
                if next(requests) >= after:
                    raise Killed

        with monkeypatch.context() as patch:
            patch.setattr(regions, "call", dying)
            try:
                encamp(*command)
            except Killed:
                return True
        return False

    def hold_the_revert():
        """Let a known failure take effect, and report no other until the next submission has been answered."""

        def submitting(method, *request, **options):
            try:
                return call(method, *request, **options)
            finally:
                regions.nodes_report |= method is api.JOB_REGISTER

        monkeypatch.setattr(regions, "call", submitting)
        regions.nodes_report = False
        regions.sleep(2)

    for number in count(1):
        job = f"shop{number:02}"
        command = [word.format(job=job) for word in words]
        prepare(job)
        if not run_killed(command, after=number):
            break
        # the failed release runs until it is reverted, and a second attempt after that is a new one
        assert state(job) in (("two", "old"), expected, ("crash", "old")), number
        if exit_code:
            hold_the_revert()
        is_reverted = regions.job(job) is not None and regions.job(job).version == 4
        is_forgotten = change == "a purge" and regions.job(job) is None
        again = encamp(*command)
        regions.sleep(2)
        assert state(job) == expected, (number, again)
        assert "no job has the id" in again.err if is_forgotten else again.code == exit_code, (number, again)
        if expected is not None:
            assert regions.job(job).version == 2 + added * (1 + is_reverted), number
        encamp("job", "stop", "-detach", "-purge", job)
    assert number > 3

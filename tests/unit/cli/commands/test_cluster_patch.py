"""`encamp cluster patch` against a real server. Its machines are `east`, which is only a server, and nodes."""

import subprocess
import time
from itertools import count

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.node import BOOT_ID
from daemon.server.endpoints.machines.patching import PatchEndpoints
from tests.support.cli.two_regions import job_text, regions

__all__ = ["regions"]

PATCH = ("cluster", "patch", "-yes")
COMMAND = ("--", "true", "{}")


class Site:
    """The user's command reboots a machine, unless `outcomes` has (exit code, whether it reboots) for it."""

    def __init__(self, regions, monkeypatch):
        self.regions, self.ran, self.outcomes = regions, [], {}
        self.name, self._boots, self._server_boot = regions.nodes["east"].name, count(), "first"
        self.register()
        monkeypatch.setattr(time, "sleep", regions.sleep)
        monkeypatch.setattr(time, "monotonic", regions.loop.time)
        monkeypatch.setattr(subprocess, "run", self._run)
        monkeypatch.setattr(PatchEndpoints, "_boot_id", property(lambda _: self._server_boot), raising=False)
        regions.sleep(15)

    @property
    def node(self):
        return self.regions.hosts["east"].log.state.node(self.regions.nodes["east"].id)

    def register(self, **changes):
        node = self.regions.nodes["east"]
        node = replace(node, attributes=node.attributes | {BOOT_ID: str(next(self._boots))}, **changes)
        self.regions.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))

    def _run(self, words, check):
        name = words[-1]
        self.ran.append(name)
        assert name == "east" or not self.node.ready
        code, reboots = self.outcomes.get(name, (255, True))
        if reboots and name == "east":
            self._server_boot += "+"
        elif reboots:
            self.register()
        return subprocess.CompletedProcess(words, code)


@pytest.fixture
def site(regions, monkeypatch):
    return Site(regions, monkeypatch)


def test_each_machine_is_drained_patched_and_given_back(encamp, site, tmp_path):
    (tmp_path / "job.hcl").write_text(job_text("shop"))
    encamp("job", "run", "-detach", str(tmp_path / "job.hcl"))
    site.regions.sleep(5)
    plan = encamp("cluster", "patch", "-dry-run", *COMMAND).out
    assert f"{site.name}; down while it reboots, because of data or constraints: shop" in plan
    assert "east; the cluster accepts no changes" in plan and not site.ran
    for rounds in (1, 2):
        assert encamp(*PATCH, *COMMAND).code == 0
        assert site.ran == ["east", site.name] * rounds and site.node.ready


@pytest.mark.parametrize(
    ("outcome", "words"),
    [((100, False), "exited with 100"), ((255, False), "has not rebooted"), ((0, False), "add -no-reboot")],
)
def test_it_stops_at_a_failure_and_goes_on_from_there(encamp, site, outcome, words):
    site.outcomes[site.name] = outcome
    failed = encamp(*PATCH, *COMMAND)
    assert failed.code == 1 and words in failed.err and not site.node.ready
    site.outcomes.clear()
    assert encamp(*PATCH, *COMMAND).code == 0
    assert site.ran == ["east", site.name, site.name] and site.node.ready


def test_without_reboots_only_the_exit_code_counts_and_a_run_can_be_given_up(encamp, site):
    site.outcomes = {"east": (0, False), site.name: (255, False)}
    assert "exited with 255" in encamp(*PATCH, "-no-reboot", *COMMAND).err
    assert encamp("cluster", "patch", "-cancel").code == 0 and site.node.ready
    assert "patch east" in encamp("cluster", "patch", "-dry-run", *COMMAND).out


def test_a_node_that_took_no_work_takes_none_afterwards(encamp, site):
    encamp("node", "eligibility", "-disable", site.node.id)
    assert encamp(*PATCH, *COMMAND).code == 0 and not site.node.ready


@pytest.mark.parametrize("name", ["-oProxyCommand=x", "a b", "a;b", "$(id)"])
def test_only_a_plain_name_is_substituted(encamp, site, name):
    site.register(name=name)
    refused = encamp(*PATCH, *COMMAND)
    assert refused.code == 1 and "`name`" in refused.err and not site.ran


class Killed(BaseException):
    pass


@pytest.mark.thorough
def test_after_an_interruption_at_any_request_no_machine_reboots_twice(encamp, site, monkeypatch):
    call = site.regions.call
    for last in count(1):
        requests, site.ran = count(1), []

        def dying(*request, last=last, requests=requests, **options):
            try:
                return call(*request, **options)
            finally:
                if request[0] is not api.NODE_REGISTER and next(requests) >= last:
                    raise Killed

        with monkeypatch.context() as patch:
            patch.setattr(site.regions, "call", dying)
            try:
                encamp(*PATCH, *COMMAND)
                break
            except Killed:
                pass
        if "has begun" in encamp("cluster", "patch", "-dry-run", *COMMAND).out or not site.ran:
            assert encamp(*PATCH, *COMMAND).code == 0
        assert site.ran == ["east", site.name] and site.node.ready, last
    assert last > 10

"""Commands about quotas: what they send and what they print."""

import json

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.cli.views.metrics import failures
from daemon.model.errors import Unavailable
from daemon.model.scheduling.metrics import AllocMetric
from daemon.model.scheduling.quota import QuotaUsage
from tests.support.quotakit import quota

TEAM = quota(cpu=2500, cores=-1, devices={"gpu": 2})
TEAM = replace(TEAM, limits=(*TEAM.limits, *quota(region="west", cpu=7).limits))


def usage(request):
    if request.region == "west":
        raise Unavailable("no path to it")
    [used] = quota(cpu=300, memory_mb=64, memory_max_mb=64, devices={"gpu": 1}).limits
    return api.QuotaUsageResponse(usage=QuotaUsage(name="team", used={"hash": used}))


@pytest.mark.parametrize("form", [(), ("-json",)])
def test_the_example_can_be_applied_and_an_unknown_region_is_pointed_out(agent, encamp, tmp_path, form):
    agent.on(api.QUOTA_PUT, api.Empty())
    agent.on(api.REGION_LIST, api.RegionListResponse(region="west"))
    file = str(tmp_path / "spec")
    assert [encamp("quota", "init", *form, file).code for _ in range(2)] == [0, 1]
    applied = encamp("quota", "apply", *form, file)
    assert applied.code == 0 and "there is no region 'global'" in applied.err
    assert agent.called(api.QUOTA_PUT)[0].quota.limits[0].region_limit.cpu == 2500


def test_status_shows_the_usage_of_the_regions_that_answer(agent, encamp):
    agent.on(api.QUOTA_GET, api.QuotaResponse(quota=TEAM, namespaces=("a", "b")))
    agent.on(api.QUOTA_USAGE_GET, usage)
    shown = encamp("quota", "status", "team")
    lines = {" ".join(line.split()) for line in shown.out.splitlines()}
    assert {"Namespaces = a, b", "global 300 / 2500 0 / 0 64 / inf 64 / inf", "global gpu 1 / 2"} <= lines
    assert "west - / 7 - / inf - / inf - / inf" in lines and "no path to it" in shown.err
    whole = json.loads(encamp("quota", "inspect", "team").out)
    assert list(whole["Usages"]) == ["global"] and whole["UsageLookupErrors"] == {"west": "no path to it"}


def test_a_failed_placement_names_the_quota_once_and_blames_no_node():
    shown = failures({"g": AllocMetric(quota_exhausted=("no room",))}, {"g": ("no room", "suggestion: more")})
    assert shown[1:] == ["  * Quota limit hit: no room", "  suggestion: more"]

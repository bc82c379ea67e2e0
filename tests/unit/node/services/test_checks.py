"""What follows from the results of checks, as time passes: the status, what a rollout waits for, and restarts."""

import asyncio
from types import SimpleNamespace

import pytest

from daemon.model.networking.service import Check, CheckRestart, Health
from daemon.model.policies import SECOND
from daemon.node.services import probe, prober
from daemon.node.services.checks import Checks
from daemon.node.services.probes import Probe, Result
from daemon.node.services.registrations import ServiceCheck

GOOD, BAD = Result(good=True, code=200), Result(good=False, code=503, output="no database")
PROBE = Probe(type="http", host="127.0.0.1", port=1, interval_s=2, timeout_s=1)


def watched(id_="a", probe=PROBE, **facts):
    facts = {"name": id_, "type": "http", "interval_ns": 2 * SECOND, "timeout_ns": SECOND, **facts}
    return ServiceCheck(id=id_, group="job.web[0]", task="", service="web", check=Check(**facts), probe=probe)


def made(*each, before=None):
    checks = Checks(before or {})
    checks.set_checks(each, 0)
    return checks


def restarts(checks, results, every_s=2, start_s=1):
    """The seconds at which tasks restart, if these results come one by one."""
    times = (start_s + at * every_s for at in range(len(results)))
    return [at for at, result in zip(times, results, strict=True) if checks.record("a", result, at * SECOND)]


def test_a_check_is_pending_until_it_has_run():
    check = watched()
    checks = made(check)
    assert checks.health([check]) == Health.PENDING and checks.why_not().endswith("has not run yet")
    checks.record("a", GOOD, SECOND)
    assert checks.health([check]) == Health.PASSING and checks.good_since_ns([check]) == SECOND


def test_the_third_failure_in_a_row_restarts_the_tasks():
    check = watched(check_restart=CheckRestart(limit=3, grace_ns=0))
    assert restarts(made(check), [GOOD, BAD, BAD, BAD, GOOD]) == [7]
    assert restarts(made(check), [BAD, BAD, GOOD, BAD, BAD, GOOD]) == []


def test_a_failure_that_a_freeze_may_have_caused_does_not_count():
    check = watched(check_restart=CheckRestart(limit=1, grace_ns=0))
    checks = made(check)
    checks.record("a", GOOD, 0)
    checks.suspend()
    assert restarts(checks, [BAD] * 5) == [] and checks.health([check]) == Health.PASSING
    checks.resume(10 * SECOND)
    assert restarts(checks, [BAD] * 2, every_s=3, start_s=11) == [14]


def test_the_grace_holds_again_after_each_restart():
    check = watched(check_restart=CheckRestart(limit=1, grace_ns=4 * SECOND))
    assert restarts(made(check), [BAD] * 7) == [5, 9, 13]


def test_a_rollout_counts_from_the_check_that_became_good_last():
    first, second = watched("a"), watched("b")
    checks = made(first, second)
    checks.record("a", GOOD, SECOND)
    assert checks.good_since_ns([first, second]) == 0
    checks.record("b", GOOD, 3 * SECOND)
    checks.record("a", GOOD, 4 * SECOND)
    assert checks.good_since_ns([first, second]) == 3 * SECOND
    checks.record("a", BAD, 5 * SECOND)
    assert checks.good_since_ns([first, second]) == 0
    assert "HTTP status 503: no database" in checks.why_not()


def test_a_rollout_waits_for_the_first_result_of_a_check_that_it_ignores():
    check = watched(on_update="ignore")
    checks = made(check)
    assert checks.good_since_ns([check]) == 0
    checks.record("a", BAD, SECOND)
    assert checks.good_since_ns([check]) == SECOND and checks.health([check]) == Health.FAILING


def test_several_results_may_be_needed_for_a_change():
    check = watched(success_before_passing=2, failures_before_critical=3)
    checks, seen = made(check), []
    for at, result in enumerate([GOOD, GOOD, BAD, BAD, GOOD, BAD, BAD, BAD]):
        checks.record("a", result, at * SECOND)
        seen.append(checks.health([check]))
    assert seen == [Health.PENDING, *[Health.PASSING] * 6, Health.FAILING]


def test_a_changed_check_begins_anew_and_others_keep_their_status():
    first, second = watched("a"), watched("b")
    checks = made(first, second)
    for each in "ab":
        checks.record(each, GOOD, SECOND)
    changed = watched("a", probe=Probe(type="tcp", host="h", port=2, interval_s=2, timeout_s=1))
    checks.set_checks([changed, second], 2 * SECOND)
    assert checks.statuses == {"a": Health.PENDING, "b": Health.PASSING}


async def answer(reply, **facts):
    """The result of a check whose endpoint sends this."""

    async def serve(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(reply)
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    result = await probe.run(
        Probe(type="http", host="127.0.0.1", port=port, interval_s=1, timeout_s=10, **facts)
    )
    server.close()
    return result


@pytest.mark.parametrize(
    ("code", "good"), [(200, True), (201, True), (302, True), (404, False), (500, False)]
)
async def test_a_status_below_400_is_good_and_the_beginning_of_the_answer_is_kept(code, good):
    result = await answer(b"HTTP/1.1 %d X\r\nContent-Length: 5000\r\n\r\n%s" % (code, b"x" * 5000))
    assert (result.good, result.code) == (good, code)
    assert result.output == ("the response status was 200" if code == 200 else "x" * 3072)


@pytest.mark.parametrize("reply", [b"", b"nonsense\r\n\r\n", b"HTTP/1.1 "])
async def test_an_endpoint_that_speaks_no_http_fails_its_check(reply):
    result = await answer(reply)
    assert not result.good and result.output


@pytest.mark.parametrize(
    ("request_", "reply", "code"),
    [
        ({"header": (("Upgrade", "websocket"),)}, b"HTTP/1.1 101 X\r\nUpgrade: websocket\r\n\r\nframe", 101),
        ({"method": "CONNECT"}, b"HTTP/1.1 202 X\r\n\r\ntunnel", 202),
        ({}, b"HTTP/1.1 103 X\r\n\r\nHTTP/1.1 204 X\r\n\r\n", 204),
    ],
)
async def test_a_switch_of_protocols_ends_the_check(request_, reply, code):
    result = await answer(reply, **request_)
    assert (result.good, result.code) == (True, code)


async def test_a_check_that_raises_fails_and_runs_again():
    async def script(*_):
        raise RuntimeError("unforeseen")

    results, running = asyncio.Queue(), prober.Prober()
    each = Probe(type="script", host="", port=0, interval_s=0.01, timeout_s=1)
    running.set_checks("alloc", {"a": each}, lambda _, result: results.put_nowait(result), script)
    try:
        for _ in range(2):
            result = await asyncio.wait_for(results.get(), 30)
            assert not result.good and "unforeseen" in result.output
    finally:
        running.close()


def test_a_check_that_does_not_verify_leaves_the_others_alone():
    loose, strict = probe._tls(False), probe._tls(True)
    assert not loose.check_hostname and strict.check_hostname and strict.verify_mode.name == "CERT_REQUIRED"


@pytest.mark.parametrize(("ready_s", "failures"), [(0, []), (1.55, [1]), (4, [1, 3])])
async def test_a_check_passes_soon_after_the_start_and_fails_only_at_its_intervals(
    monkeypatch, ready_s, failures
):
    waits, results = [], []

    async def sleep(seconds):
        waits.append(seconds)
        if sum(waits) > 7:
            raise asyncio.CancelledError

    async def run(_probe):
        return Result(good=sum(waits) > ready_s)

    loop = SimpleNamespace(time=lambda: sum(waits), call_soon_threadsafe=lambda call, *given: call(*given))
    made = prober.Prober()
    made._agent_loop = loop
    monkeypatch.setattr("daemon.node.services.prober.run", run)
    monkeypatch.setattr(prober, "asyncio", SimpleNamespace(sleep=sleep, get_running_loop=lambda: loop))
    with pytest.raises(asyncio.CancelledError):
        await made._repeat(
            "a",
            PROBE,
            lambda _, result: results.append((round(sum(waits), 6), result.good)),
            None,
        )
    assert [at for at, is_good in results if not is_good] == failures
    first, second, *_ = (at for at, is_good in results if is_good)
    assert first <= max(0.05, 1.15 * ready_s) and second - first == pytest.approx(2)


def test_an_edited_check_of_a_listed_instance_keeps_it_listed_and_holds_up_the_deployment():
    edited = watched(probe=Probe(type="tcp", host="127.0.0.1", port=2, interval_s=2, timeout_s=1))
    checks = made(watched())
    checks.record("a", GOOD, SECOND)
    checks.set_checks([edited], 2 * SECOND, listed={"a"})
    # also for an agent that is restarted meanwhile
    for each in (checks, made(edited, before=checks.statuses)):
        assert (each.health([edited]), each.good_since_ns([edited])) == (Health.UNCHECKED, 0)


WARNS = Result(good=False, warns=True, output="low on space")


def test_a_warning_holds_up_a_deployment_unless_it_is_ignored():
    strict, lenient = watched("a"), watched("b", on_update="ignore_warnings")
    checks = made(strict, lenient)
    for at, result in enumerate((GOOD, WARNS), 1):
        checks.record("a", result, at)
        checks.record("b", result, at)
    assert checks.health([strict, lenient]) == Health.WARNING
    assert (checks.good_since_ns([strict]), checks.good_since_ns([lenient])) == (0, 1)
    assert checks.why_not().endswith("warns: low on space")
    checks.record("b", BAD, 3)
    assert checks.health([strict, lenient]) == Health.FAILING and not checks.good_since_ns([lenient])


@pytest.mark.parametrize(("ignored", "expected"), [(False, [3, 7]), (True, [9])])
def test_warnings_restart_the_tasks_unless_they_are_ignored(ignored, expected):
    check = watched(check_restart=CheckRestart(limit=2, grace_ns=0, ignore_warnings=ignored))
    assert restarts(made(check), [BAD, WARNS, WARNS, BAD, BAD]) == expected


def test_a_script_that_a_full_disk_keeps_from_starting_is_no_failure():
    check = watched(type="script", check_restart=CheckRestart(limit=1, grace_ns=0))
    of_engine = Result(good=False, output="OCI runtime exec failed: write /tmp/p: no space left on device")
    checks = made(check)
    assert not restarts(checks, [GOOD, of_engine, of_engine]) and checks.health([check]) == Health.PASSING
    assert restarts(checks, [Result(good=False, output="touch: no space left on device")])


ENGINE_AWAY = Result(good=False, is_inconclusive=True, blames_driver=True)
ENGINE_WAITS = Result(good=False, is_premature=True)


@pytest.mark.parametrize(
    ("settings", "results", "exhausted_at_s"),
    [
        ({}, [BAD, WARNS, BAD], [3, 5]),
        ({}, [WARNS, GOOD, WARNS, WARNS, GOOD], [7]),
        ({"start_period_ns": 4 * SECOND}, [BAD] * 4, [7]),
        ({"start_period_ns": 60 * SECOND}, [BAD, BAD, GOOD, BAD, BAD], [9]),
        ({}, [BAD, ENGINE_AWAY, ENGINE_AWAY, BAD], []),
        ({"on_update": "ignore_warnings"}, [WARNS] * 3, []),
        ({"on_update": "ignore"}, [BAD] * 3, []),
        ({"from_image": True}, [ENGINE_WAITS, ENGINE_WAITS, BAD, BAD], [7]),
    ],
)
def test_a_check_uses_up_its_start_period_and_retries_as_in_docker(settings, results, exhausted_at_s):
    checks = made(watched(failures_before_critical=2, **settings))
    seen_s = []
    for at_s, result in zip(range(1, 99, 2), results, strict=False):
        checks.record("a", result, at_s * SECOND)
        seen_s += [at_s] if checks.exhausted else []
    assert seen_s == exhausted_at_s


def test_a_start_may_take_as_long_as_its_most_patient_check_allows():
    checks = made(watched("port"), watched("script", start_period_ns=300 * SECOND))
    for check_id in ("port", "script"):
        checks.record(check_id, BAD, 100 * SECOND)
    assert not checks.exhausted
    checks.record("script", GOOD, 200 * SECOND)
    checks.record("port", BAD, 201 * SECOND)
    checks.record("script", GOOD, 202 * SECOND)
    assert 'check "port"' in checks.exhausted


def test_failures_from_before_the_end_of_a_slow_start_do_not_count():
    checks = made(watched("port"), watched("script", start_period_ns=300 * SECOND))
    checks.record("port", BAD, 199 * SECOND)
    checks.record("script", GOOD, 200 * SECOND)
    assert not checks.exhausted

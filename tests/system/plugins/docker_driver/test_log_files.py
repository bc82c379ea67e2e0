"""A container's output on a real engine, while that engine replaces its files."""

import asyncio
from pathlib import Path

import pytest

from plugins.driver import LogConfig
from tests.support.dockerkit import log_text
from tests.system.plugins.docker_driver.test_features import END_S, until

pytestmark = [pytest.mark.docker]
kinds = pytest.mark.parametrize("kind", ["local", "json-file"])


def small_files(kind, count):
    return {"logging": {"type": kind, "config": {"max-size": "100k", "max-file": str(count)}}}


def steps(*commands):
    """Each command waits for the file alloc/NUMBER."""
    waits = (
        f"until [ -e /alloc/{number} ]; do sleep 0.02; done; {command}; touch /alloc/done{number}"
        for number, command in enumerate(commands)
    )
    return "; ".join((*waits, "sleep 1000"))


async def step(task, number):
    folder = Path(task.alloc_dir)
    (folder / str(number)).touch()
    await until((folder / f"done{number}").exists)


def numbers(last):
    return "".join(f"{number}\n" for number in range(1, last + 1))


@kinds
@pytest.mark.parametrize("tty", [False, True])
async def test_every_line_arrives_once_while_files_are_replaced(drivers, make_task, kind, tty):
    script = steps(*["seq 900; echo; printf '%040000d\\n' 7"] * 8)
    task = make_task(script, config=small_files(kind, 20) | {"tty": tty})
    await drivers.make().start(task)
    for number in range(8):
        await step(task, number)
        await until(
            lambda count=number + 1: log_text(task).count("00007") == count and log_text(task).endswith("\n")
        )
    assert log_text(task).replace("\r", "") == f"{numbers(900)}\n{7:040000}\n" * 8
    assert "missing" not in drivers.events.text()


@pytest.mark.parametrize(("kind", "count"), [("local", 2), ("json-file", 2), ("json-file", 1)])
async def test_lines_still_arrive_after_a_flood(drivers, make_task, kind, count):
    task = make_task(steps("seq 100000", "echo one >&2", "echo two >&2"), config=small_files(kind, count))
    await drivers.make().start(task)
    await step(task, 0)
    await until(lambda: log_text(task).endswith("\n100000\n"))
    for number, text in enumerate(("one\n", "one\ntwo\n"), 1):
        await step(task, number)
        await until(lambda text=text: log_text(task, "stderr").endswith(text))
    arrived = [int(line) for line in log_text(task).splitlines() if line.isdigit()]
    assert arrived == sorted(set(arrived))


@kinds
async def test_output_in_older_files_is_collected_after_a_break(drivers, make_task, kind):
    task = make_task(steps("seq 10", "seq 11 9000"), config=small_files(kind, 20))
    first = drivers.make()
    handle = await first.start(task)
    await step(task, 0)
    await until(lambda: log_text(task) == numbers(10))
    await first.close()
    await step(task, 1)
    await asyncio.sleep(1)  # sleep: the engine compresses its files in the background, and does not say when
    await drivers.make().recover(handle)
    await until(lambda: log_text(task).endswith("\n9000\n"))
    assert log_text(task) == numbers(9000)


async def test_the_rate_limit_holds_output_back_until_the_task_ends(drivers, make_task, tmp_path):
    logs = LogConfig(dir=str(tmp_path), rate_limit_bytes=1000)
    task = make_task(steps("seq 100000"), logs=logs)
    driver = drivers.make()
    await driver.start(task)
    await step(task, 0)
    await until(lambda: log_text(task))
    await asyncio.sleep(2)  # sleep: in this time, the rest must not arrive
    assert not log_text(task).endswith("\n100000\n")
    await driver.stop(task.id, "SIGKILL", 0)
    await asyncio.wait_for(driver.wait(task.id), END_S)
    await until(lambda: log_text(task) == numbers(100_000))

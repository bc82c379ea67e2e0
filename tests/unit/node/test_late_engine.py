"""A task that starts or restarts while its engine is not detected waits for it."""

from msgspec.structs import replace

from tests.support.nodekit import Server, make_job, running, until


async def test_a_restart_waits_for_a_driver_that_is_not_detected_yet(tmp_path):
    async with running(tmp_path, server := Server()) as agent:
        await server.status(alloc_id := server.place(make_job()), "running")
        infos, runner = agent._drivers.infos, agent.runners[alloc_id]
        infos["mock_driver"] = replace(known := infos["mock_driver"], detected=False)
        runner.restart("web", all_tasks=False, reason="a test")
        await until(lambda: runner._task_runners["web"]._launch or runner.done.is_set())
        infos["mock_driver"] = known
        await until(lambda: runner.core.tasks["web"].record.handle or runner.done.is_set())
        assert runner.running("web")[1].endswith("/2")


async def test_a_first_start_waits_too(tmp_path):
    async with running(tmp_path, server := Server()) as agent:
        infos = agent._drivers.infos
        infos["mock_driver"] = replace(known := infos["mock_driver"], detected=False)
        alloc_id = server.place(make_job())
        await until(lambda: alloc_id in agent.runners)
        runner = agent.runners[alloc_id]
        await until(lambda: runner._task_runners["web"]._launch or runner.done.is_set())
        infos["mock_driver"] = known
        await server.status(alloc_id, "running")

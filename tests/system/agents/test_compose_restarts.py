"""A service of a Compose project is restarted in its container, with the files outside its mounts."""

from contextlib import closing

from tests.support.engine import api
from tests.support.harness import wait_for
from tests.system.agents.test_compose_mounts import IDLE, Project
from tests.system.docs.test_compose_page import (
    agent,
    make_agent,
    private_engine,
    private_runtime_directory,
    pytestmark,
)

__all__ = ["agent", "make_agent", "private_engine", "private_runtime_directory", "pytestmark"]

COUNTING = "sh -c 'echo start >>/starts; echo started $$(wc -l </starts); exec sleep 9999'"


def test_a_service_keeps_its_container_through_crashes_restarts_and_a_new_agent(
    agent, private_engine, tmp_path
):
    project = Project(agent, private_engine, tmp_path / "shop", ["named:/named"])
    project.others = {"web": IDLE | {"command": COUNTING, "volumes": ["named:/named", "/anonymous"]}}
    project.run()

    def containers(**filters):
        return client.containers(all=True, filters={"name": "web_", **filters})

    def await_starts(count):
        wait_for(f"start {count}", lambda: project.shell("wc -l </starts", "web").strip() == str(count))

    with closing(api(private_engine.endpoint)) as client:
        [first] = containers()
        project.shell("echo kept >/named/file", "web")
        client.kill(first["Id"])
        await_starts(2)
        agent.stop()
        agent.start()
        await_starts(2)
        # as after a boot
        agent.stop()
        for container in client.containers():
            client.kill(container["Id"])
        agent.start()
        await_starts(3)
        agent.run("job", "restart", "-yes", "-group", "web", "shop", limit_s=60)
        await_starts(4)
        assert [container["Id"] for container in containers()] == [first["Id"]]
        assert project.shell("cat /named/file", "web") == "kept\n"
        logs = agent.run("alloc", "logs", "-job", "shop", "-group", "web").stdout
        assert logs.splitlines() == [f"started {count}" for count in (1, 2, 3, 4)]

        client.kill(first["Id"])
        agent.run("job", "stop", "-yes", "shop", limit_s=60)
        wait_for("the removal", lambda: not client.containers(all=True))

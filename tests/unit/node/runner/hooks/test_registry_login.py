"""What a container's driver gets of the namespace's login."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api.registry_logins import RegistryCredentialsResponse
from daemon.model.errors import Unavailable
from daemon.model.job import Task
from daemon.model.security.registry_login import RegistryCredentials
from daemon.node.runner.hooks import registry_login
from plugins.mock_driver.driver import MockDriver
from tests.support.nodekit import Server, make_job, running


class WithLogin(Server):
    has_logins = True
    responds = True
    asked = 0

    async def on_Node_GetClientAllocs(self, request):
        return replace(await super().on_Node_GetClientAllocs(request), has_registry_logins=self.has_logins)

    async def on_Node_RegistryCredentials(self, request):
        self.asked += 1
        if not self.responds:
            raise Unavailable("no leader")
        credentials = RegistryCredentials(registry="docker.io", username="ada", password="${secret}")
        return RegistryCredentialsResponse(credentials=credentials)


async def config_of(tmp_path, server, env=None, **config):
    """The configuration with which the driver starts the task."""
    configs = asyncio.Queue()
    loop = asyncio.get_running_loop()

    class Docker(MockDriver):
        name = "docker"

        async def start(self, task):
            loop.call_soon_threadsafe(configs.put_nowait, task.config)
            return await super().start(replace(task, config={"run_for": "1h"}))

    async with running(tmp_path, server, extra=[Docker]):
        alloc_id = server.place(make_job(Task(name="t", driver="docker", config=config, env=env or {})))
        await server.status(alloc_id, "running")
    return configs.get_nowait()


async def test_the_driver_gets_the_login_as_it_is(tmp_path):
    config = await config_of(tmp_path, WithLogin(), image="ada/app:1")
    assert config["auth"] == {"username": "ada", "password": "${secret}"}


async def test_an_interpolated_name_cannot_lead_the_password_to_another_registry(tmp_path):
    config = await config_of(tmp_path, WithLogin(), {"IMAGE": "other.example/app"}, image="${IMAGE}")
    assert config == {"image": "other.example/app"}


@pytest.mark.parametrize(("has_logins", "config"), [(False, {}), (True, {"auth": {"username": "own"}})])
async def test_a_task_that_can_have_no_login_does_not_ask(tmp_path, has_logins, config):
    server = WithLogin()
    server.has_logins = has_logins
    assert await config_of(tmp_path, server, image="app:1", **config) == {"image": "app:1", **config}
    assert server.asked == 0


async def test_without_an_answer_the_task_starts_with_the_image_of_the_node(tmp_path, monkeypatch):
    monkeypatch.setattr(registry_login, "_FIRST_START_S", 0.05)
    server = WithLogin()
    server.responds = False
    config = await config_of(tmp_path, server, image="ada/app", force_pull=True)
    assert config == {"image": "ada/app", "pull_policy": "missing", "force_pull": False}

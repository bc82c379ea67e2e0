"""The credentials for registries: who stores them, and which node gets them."""

import pytest

from daemon.api import catalog as api
from daemon.model.base import encode
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
from daemon.model.node import DriverInfo
from daemon.model.scopes import Namespace
from daemon.model.security.registry_login import registry_name
from daemon.server.controllers.volumes.replacements import tasks_to_check
from daemon.server.variables.registry_logins import RegistryLogins
from tests.support.serverkit import make_job

PASSWORD = "correct horse"
DOCKER = {"docker": DriverInfo(detected=True, healthy=True)}


async def login(kit, registry="ghcr.io", namespace="", password=PASSWORD):
    request = api.RegistryLoginRequest(
        registry=registry, username="ada", password=password, namespace=namespace
    )
    await kit.call(api.REGISTRY_LOGIN, request)


async def listed(kit, namespace=""):
    return (await kit.call(api.REGISTRY_LIST, api.Query(namespace=namespace))).logins


def container(image, job_id="web", **config):
    return make_job(job_id, task={"driver": "docker", "config": {"image": image, **config}})


async def asked_by(kit, node, job_id="web"):
    [alloc] = kit.allocs(job_id)
    query = api.TaskQuery(node_id=node.id, secret_id=node.secret_id, alloc_id=alloc.id, task="t")
    return (await kit.call(api.NODE_REGISTRY_CREDENTIALS, query)).credentials


@pytest.mark.parametrize(
    ("address", "name"),
    [
        ("https://index.docker.io/v1/", "docker.io"),
        ("registry-1.docker.io", "docker.io"),
        ("GHCR.io", "ghcr.io"),
        ("http://localhost:5000/", "localhost:5000"),
        ("[::1]:5000", "[::1]:5000"),
    ],
)
def test_a_registry_has_one_name(address, name):
    assert registry_name(address) == name


@pytest.mark.parametrize(
    "address", ["", "ghcr.io/ada", "ada", "ada:hunter2@ghcr.io", "a b.io", "a.io\n", "ü.io"]
)
async def test_what_is_no_host_is_refused_and_not_repeated(kit, address):
    with pytest.raises(InvalidInput, match="host as images name it") as refusal:
        await login(kit, address)
    assert "hunter2" not in refusal.value.message


async def test_a_login_is_listed_without_its_password_until_the_logout(kit):
    await login(kit)
    await login(kit, password="another")
    [row] = await listed(kit)
    assert (row.registry, row.username) == ("ghcr.io", "ada")
    assert b"Secret" not in encode(row)
    logout = api.RegistryLogoutRequest(registry="https://ghcr.io")
    await kit.call(api.REGISTRY_LOGOUT, logout)
    assert await listed(kit) == ()
    with pytest.raises(NotFound, match="registry list"):
        await kit.call(api.REGISTRY_LOGOUT, logout)


@pytest.mark.parametrize(
    ("image", "config", "registry"),
    [
        ("ghcr.io/ada/app:1", {}, "ghcr.io"),
        ("ada/app:1", {}, "docker.io"),
        ("index.docker.io/ada/app:1", {}, "docker.io"),
        ("quay.io/ada/app:1", {}, None),
        ("ghcr.io/ada/app:1", {"auth": [{"username": "own", "password": "own"}]}, None),
        ("ghcr.io/ada/app:1", {"pull_policy": "never"}, None),
    ],
)
async def test_a_node_gets_only_the_login_for_the_image_of_its_task(kit, image, config, registry):
    node = await kit.node(drivers=DOCKER)
    await kit.call(api.NAMESPACE_PUT, api.NamespacePutRequest(spec=Namespace(name="other")))
    await login(kit, "ghcr.io")
    await login(kit, "docker.io")
    await login(kit, "quay.io", "other")
    await kit.run_and_settle(container(image, **config))
    credentials = await asked_by(kit, node)
    assert (credentials and credentials.registry) == registry
    assert PASSWORD not in repr(credentials)
    with pytest.raises(PermissionDenied):
        await asked_by(kit, await kit.node("n2"))


async def test_a_password_stays_readable_when_its_root_key_is_replaced(kit):
    node = await kit.node(drivers=DOCKER)
    await login(kit)
    await kit.run_and_settle(container("ghcr.io/ada/app:1"))
    state = kit.server.context.state
    [first] = state.variables.root_keys
    await kit.server.leader.key_rotation.rotate()
    await kit.until("the new key", lambda: all(row[2].key_id != first.id for row in state.acl.secrets()))
    await kit.server.leader.key_rotation.remove(first.id)
    assert (await asked_by(kit, node)).password == PASSWORD


async def test_a_new_namespace_of_the_same_name_inherits_no_login(kit):
    put = api.NamespacePutRequest(spec=Namespace(name="team"))
    with pytest.raises(NotFound):
        await login(kit, namespace="team")
    await kit.call(api.NAMESPACE_PUT, put)
    await login(kit, namespace="team")
    await kit.call(api.NAMESPACE_DELETE, api.NAMESPACE_DELETE.request(name="team"))
    await kit.call(api.NAMESPACE_PUT, put)
    assert await listed(kit, "*") == ()


async def test_the_destination_of_a_volume_gets_the_login_for_its_preflight(kit):
    await login(kit)
    job = container("ghcr.io/ada/app:1")
    logins = RegistryLogins(kit.server.context.state, kit.server.encrypter)
    [task] = tasks_to_check(job, job.task_groups[0], logins)
    assert task.config["auth"] == {"username": "ada", "password": PASSWORD}
    assert PASSWORD not in repr(task)


async def test_a_password_that_expires_soon_needs_somebody_who_renews_it(kit):
    fields = {"registry": "1.dkr.ecr.eu-west-1.amazonaws.com", "username": "AWS", "password": PASSWORD}
    with pytest.raises(InvalidInput, match="-renewed"):
        await kit.call(api.REGISTRY_LOGIN, api.RegistryLoginRequest(**fields))
    assert not await listed(kit)
    await kit.call(api.REGISTRY_LOGIN, api.RegistryLoginRequest(**fields, is_renewed=True))
    await kit.call(api.REGISTRY_LOGIN, api.RegistryLoginRequest(**fields))

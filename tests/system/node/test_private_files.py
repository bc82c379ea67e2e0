"""Tasks with a file system of their own can read their secrets and tokens, whichever user they run as."""

import pytest
from msgspec.structs import replace

from daemon.model.security.credentials import Identity
from tests.support.nodekit import make_job
from tests.support.templatekit import Sources, template
from tests.system.node.test_bridge_networks import containers, isolated, node, script, wait_for_output

pytestmark = [pytest.mark.root]

READS = "cd /secrets; stat -c %a nomad_token file; cat nomad_token file; echo end; exec sleep 60"


async def seen(data_dir, driver, user, **settings):
    """What such a task finds."""
    given = {"templates": (template(" text ", "secrets/file"),), "identities": (Identity(file=True),)}
    async with node(data_dir, Sources(), **settings) as (server, _):
        alloc = server.place(make_job(replace(script("t", READS, driver), user=user, **given)))
        await server.status(alloc, "running")
        return (await wait_for_output(data_dir, alloc, "t")).split()


@pytest.mark.runc
@pytest.mark.parametrize("user", ["", "daemon"])
async def test_the_files_of_an_exec_task_are_its_own(data_dir, user):
    found = await seen(data_dir, "exec", user, extra=isolated()[1:])
    assert found == ["600", "600", "default-token-1", "text", "end"]


@pytest.mark.docker
async def test_any_user_of_a_container_reads_its_files(data_dir, docker_engine):
    found = await seen(data_dir, "docker", "472", extra=isolated()[:1], **containers(docker_engine))
    assert found == ["644", "644", "default-token-1", "text", "end"]

"""The external secrets of a Compose project, as its node renders them."""

import pytest

from tests.support.compose_projects import one, read
from tests.support.nodekit import make_job, make_task, running, until
from tests.support.templatekit import Sources, events, started, template


def external_secret(tmp_path):
    text = one("secrets: [password]", "name: job\nsecrets: {password: {external: true}}")
    [converted] = read(tmp_path, text).job.task_groups[0].tasks[0].templates
    server = Sources()
    server.write("nomad/jobs/job", pasword="misspelt")
    return server, converted


@pytest.mark.thorough
async def test_a_service_waits_for_a_missing_item_and_names_it(tmp_path):
    server, converted = external_secret(tmp_path)
    async with running(tmp_path, server) as agent:
        alloc = server.place(
            make_job(make_task(templates=(template(converted.data, converted.destination),)))
        )
        await until(lambda: "the item password of the variable nomad/jobs/job" in str(events(server, alloc)))
        assert server.allocs[alloc].client_status == "pending"
        server.write("nomad/jobs/job", password="right")
        await server.status(alloc, "running")
        assert (agent.config.alloc_path / alloc / "web" / converted.destination).read_text() == "right"


async def test_the_template_of_a_job_file_does_not_wait(tmp_path):
    server, converted = external_secret(tmp_path)
    async with started(tmp_path, server, template(converted.data, "secrets/password")) as (_, _, folder):
        assert (folder / "secrets/password").exists()

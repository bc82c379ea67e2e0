"""The order in which a task gets its files, where they land, and random values that stay as they are."""

import pytest
from msgspec.structs import replace

from daemon.config.settings import ArtifactSettings
from daemon.jobspec.validate import validate_job
from daemon.model.artifact import Artifact
from daemon.model.job import DispatchPayload, VolumeMount
from daemon.model.runs.payload import pack_payload
from daemon.model.security.credentials import Identity
from daemon.model.template import Template
from daemon.node.disk.layout import AllocLayout
from daemon.node.templates.files import parts_of
from plugins.exec_driver.etc import LIVE
from plugins.exec_driver.root import HIDDEN, SYSTEM_DIRS
from tests.support.nodekit import make_job, make_task, running, until
from tests.support.templatekit import VARIABLE, restarts, sources, started, template
from tests.support.webkit import Web, serving


async def test_the_payload_comes_first_then_artifacts_then_templates(tmp_path):
    server = sources()
    with serving(Web({"/a": b"artifact", "/in": b"replaced"})) as web:
        async with running(tmp_path, server, artifact=ArtifactSettings(allow_loopback=True)) as agent:
            for name, expected in (("a", "payload"), ("in", "replaced")):
                task = make_task(
                    dispatch_payload=DispatchPayload(file="in"),
                    artifacts=(Artifact(source=f"{web.url}/{name}"),),
                    templates=(template('{{ file "local/in" }}'),),
                )
                alloc = server.place(replace(make_job(task, job_id=name), payload=pack_payload(b"payload")))
                await server.status(alloc, "running")
                assert (agent.config.alloc_path / alloc / "web/local/file").read_text() == expected


async def test_random_values_and_keys_outlast_changes_restarts_and_the_agent(tmp_path):
    server = sources()
    secret = '{{ sprig_randAlphaNum 20 }} {{ sprig_genPrivateKey "ed25519" | sha256Hex }} '
    certificate = '{{ (sprig_genCAWithKey "ca" 1 (sprig_genPrivateKey "ecdsa")).Cert }}{{ sprig_now }}'
    templates = (
        template(secret + VARIABLE),
        template(secret, "local/other"),
        template(certificate, "local/ca"),
    )
    async with started(tmp_path, server, *templates) as (agent, alloc, folder):
        first = (folder / "local/file").read_text().split()
        assert len({*first, *(folder / "local/other").read_text().split()}) == 5
        await agent.stop(kill_tasks=False)
    async with running(tmp_path, server):
        server.write("nomad/jobs/job", word="two")
        await until(lambda: restarts(server, alloc))
        assert (folder / "local/file").read_text().split() == [*first[:2], "two"]
        events = server.allocs[alloc].task_states["web"].events
        (why,) = [each.display_message for each in events if each.type == "Restart Signaled"]
        assert why == "Its templates have changed: local/file"


async def test_a_variable_has_its_indexes_and_times(tmp_path):
    text = '{{ with (nomadVar "other").Metadata }}{{ .Path }} {{ .ModifyIndex }} {{ .CreateTime }}{{ end }}'
    async with started(tmp_path, sources(), template(text)) as (_, _alloc, folder):
        assert (folder / "local/file").read_text() == "other 0 0"


@pytest.mark.parametrize(
    ("task", "path", "parts"),
    [
        ("exec", "alloc/data/x", "alloc/data/x"),
        ("exec", "/local/../alloc/x", "alloc/x"),
        ("exec", "allocs/x", "exec/allocs/x"),
        ("other", "/local/../alloc/x", "alloc/x"),
        ("other", "alloc/data/x", "other/alloc/data/x"),
    ],
)
def test_a_path_leads_to_the_shared_folder_if_it_does_so_inside_the_task(tmp_path, task, path, parts):
    assert "/".join(parts_of(AllocLayout(tmp_path, "id", frozenset({"exec"})), task, path)) == parts


def warnings(driver, path, config=None, **facts):
    """The keys that are warned of, when a template, an artifact and an identity are written to this path."""
    task = make_task(
        driver=driver,
        config=config or {},
        templates=(Template(data="x", destination=path), *facts.pop("templates", ())),
        artifacts=(Artifact(source="https://files.example/x", destination=path),),
        identities=(Identity(file=True, filepath=path),),
        **facts,
    )
    return [
        each.path[-1]
        for each in validate_job(make_job(task))
        if each.is_warning and (" sees " in each.message or "hides this file" in each.message)
    ]


ALL = ["destination", "destination", "filepath"]


def test_a_file_that_its_task_cannot_see_is_warned_of():
    for path in (
        *SYSTEM_DIRS,
        *HIDDEN,
        *(f"etc/{name}" for name in LIVE),
        "${NOMAD_TASK_DIR}/../opt/${X}",
        "dev/x",
    ):
        assert sorted(warnings("exec", path)) == ALL, path
    assert sorted(warnings("docker", "conf/app.ini")) == ALL
    assert (
        sorted(warnings("java", "data/x", volume_mounts=(VolumeMount(volume="v", destination="/data"),)))
        == ALL
    )


def test_a_file_that_its_task_sees_or_need_not_see_is_not_warned_of():
    for path in ("etc/shop/x", "/etc/x", "alloc/data/x", "${NOMAD_ALLOC_DIR}/x", "${DIR}/x", "optional/x"):
        assert warnings("exec", path) == [], path
    assert warnings("raw_exec", "usr/x") == warnings("docker", "${NOMAD_SECRETS_DIR}/x") == []
    assert warnings("docker", "conf/app.ini", {"volumes": ["conf:/etc/app"]}) == []
    assert warnings("docker", "in", templates=(Template(source="in/x", destination="local/x"),)) == []

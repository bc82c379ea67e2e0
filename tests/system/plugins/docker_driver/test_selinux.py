"""Which mounts an engine is asked to label. The engine is real, and only claims to use SELinux."""

import pytest
from msgspec.structs import replace

from plugins.driver import Mount

pytestmark = [pytest.mark.docker]


async def test_only_what_encamp_has_created_is_labelled(drivers, make_task, client, tmp_path, monkeypatch):
    driver = drivers.make()
    info = await driver.engine.info()

    async def with_selinux():
        return info | {"SecurityOptions": ["name=selinux"]}

    monkeypatch.setattr(driver.engine, "info", with_selinux)
    mounts = (
        Mount(host_path=str(tmp_path), task_path="/created", read_only=True, selinux_label="z"),
        Mount(host_path=str(tmp_path), task_path="/foreign"),
    )
    handle = await driver.start(replace(make_task("sleep 99"), mounts=mounts))
    found = {
        each["Destination"]: each for each in client.inspect_container(handle.state["container_id"])["Mounts"]
    }
    assert {path for path, each in found.items() if "z" in each["Mode"]} == {
        "/alloc",
        "/local",
        "/secrets",
        "/created",
    }
    assert not found["/created"]["RW"]

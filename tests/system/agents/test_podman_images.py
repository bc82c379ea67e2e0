"""Pinned and uploaded images under Podman."""

import hashlib
import json
import platform
from contextlib import closing

import pytest

from tests.support.engine import api
from tests.support.images import BUSYBOX, PATH, busybox_tar, import_image
from tests.support.podman import podman_engine
from tests.unit.cli.images.test_saved import tar

__all__ = ["podman_engine"]
pytestmark = [pytest.mark.root, pytest.mark.podman]

JOB = """
job "shop" {
  update { min_healthy_time = "0s" }
  task "app" {
    driver      = "podman"
    kill_signal = "SIGKILL"
    config {
      image        = "%s"
      args         = ["sleep", "999"]
      network_mode = "none"
    }
  }
}
"""


@pytest.fixture
def agent(make_agent, podman_engine):
    return make_agent(
        f'plugin "podman" {{\n config {{ socket_path = "{podman_engine.endpoint}" }}\n}}'
    ).start()


def output_of(agent, *command):
    return agent.run("alloc", "exec", "-job", "shop", *command).stdout.strip()


def test_uploads_that_share_a_layer_run_and_are_rolled_back(agent, tmp_path):
    base = busybox_tar()
    for content in ("one", "two"):
        layers = {"base.tar": base, "code.tar": tar({"content": content.encode()})}
        config = {
            "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
            "os": "linux",
            "config": {"Env": [PATH]},
            "rootfs": {
                "type": "layers",
                "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}" for layer in layers.values()],
            },
        }
        documents = {"config.json": config, "manifest.json": [{"Config": "config.json", "Layers": [*layers]}]}
        archive = tmp_path / "image.tar"
        archive.write_bytes(
            tar(layers | {name: json.dumps(data).encode() for name, data in documents.items()})
        )
        agent.run("image", "push", "-archive", str(archive), "shop:latest")
        agent.run("job", "run", agent.job(JOB % "upload://shop:latest"))
        assert output_of(agent, "cat", "/content") == content
    agent.run("rollback", "shop")
    assert output_of(agent, "cat", "/content") == "one"


def test_a_pinned_image_outlasts_the_move_of_its_name(agent, podman_engine):
    with closing(api(podman_engine.endpoint)) as client:
        client.tag(BUSYBOX, "moving", "latest")
        agent.run("job", "run", "-pin", agent.job(JOB % "moving:latest"))
        import_image(client, "moving:latest", busybox_tar(), ["ENV MOVED=1"])
    agent.run("job", "restart", "-yes", "shop")
    assert "MOVED" not in output_of(agent, "env")

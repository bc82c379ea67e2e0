"""The podman driver's blocks become those of the docker driver; errors name the keys that were written."""

import os
from pathlib import Path
from typing import Any

import pytest

from plugins.configblock import check, decode
from plugins.docker_driver.config import AuthBlock, Device, LoggingBlock
from plugins.driver import ConfigError, DriverContext, DriverError
from plugins.podman_driver.config import PodmanConfig
from plugins.podman_driver.driver import PodmanDriver, for_podman, gpu_request
from plugins.podman_driver.settings import PodmanSettings


@pytest.mark.parametrize(
    ("config", "key", "expected"),
    [
        ({"image": "docker://redis:7"}, "image", "redis:7"),
        ({"entrypoint": "/e.sh"}, "entrypoint", ["/e.sh"]),
        ({"entrypoint": ["sh", "-c"]}, "entrypoint", ["sh", "-c"]),
        ({"working_dir": "/w"}, "work_dir", "/w"),
        ({"dns": ["1.1.1.1"]}, "dns_servers", ["1.1.1.1"]),
        ({"labels": [{"a": 1}]}, "labels", {"a": "1"}),
        ({"port_map": [{"db": 6379}]}, "port_map", {"db": 6379}),
        ({"devices": ["/dev/a"]}, "devices", [Device(host_path="/dev/a")]),
        ({"devices": ["/dev/a:r"]}, "devices", [Device(host_path="/dev/a", cgroup_permissions="r")]),
        (
            {"devices": ["/dev/a:/dev/b:rw"]},
            "devices",
            [Device(host_path="/dev/a", container_path="/dev/b", cgroup_permissions="rw")],
        ),
        ({"auth": {"username": "u", "password": "p"}}, "auth", AuthBlock(username="u", password="p")),
        ({"logging": {"driver": "nomad"}}, "logging", LoggingBlock()),
        (
            {"logging": {"driver": "journald", "options": [{"tag": "x"}]}},
            "logging",
            LoggingBlock(type="journald", config={"tag": "x"}),
        ),
        (
            {"selinux_opts": ["type:x"], "apparmor_profile": "web", "security_opt": ["no-new-privileges"]},
            "security_opt",
            ["no-new-privileges", "label=type:x", "apparmor=web"],
        ),
    ],
)
def test_keys_become_those_of_docker(config: dict[str, Any], key: str, expected: Any) -> None:
    assert getattr(decode(PodmanConfig, {"image": "a", **config}).as_docker(), key) == expected


def test_options_that_docker_tasks_do_not_have() -> None:
    config = {
        "image": "a",
        "tmpfs": ["/run", "/x:size=64m,mode=1777"],
        "userns": "auto:size=65536",
        "shm_size": "64m",
        "memory_reservation": "100m",
        "memory_swap": "1g",
        "memory_swappiness": 0,
    }
    assert decode(PodmanConfig, config).host_options() == {
        "Tmpfs": {"/run": "", "/x": "size=64m,mode=1777"},
        "UsernsMode": "auto:size=65536",
        "ShmSize": 2**26,
        "MemoryReservation": 100 * 2**20,
        "MemorySwap": 2**30,
        "MemorySwappiness": 0,
    }
    assert decode(PodmanConfig, {"image": "a"}).host_options() == {}


@pytest.mark.parametrize(
    ("config", "path", "why"),
    [
        ({"image": ""}, "image", "must not be empty"),
        ({"image": "docker-archive:/x.tar"}, "image", "expected a name.*podman load"),
        ({"image": "https://hub/x"}, "image", "expected a name"),
        ({"init_path": "/x"}, "init_path", "containers.conf"),
        ({"socket": "other"}, "socket", "socket_path"),
        ({"work_dir": "/x"}, "work_dir", "did you mean 'working_dir'"),
        ({"auth": {"tls_verify": False}}, "auth.tls_verify", "registries.conf"),
        ({"logging": {"driver": "syslog"}}, "logging.driver", 'expected "nomad" or "journald"'),
        ({"logging": {"options": {"tag": "x"}}}, "logging.options", "journald"),
        ({"memory_swap": "much"}, "memory_swap", "expected a size"),
        ({"memory_reservation": "-1"}, "memory_reservation", "expected a size"),
        ({"memory_swappiness": 101}, "memory_swappiness", "0 to 100"),
        ({"userns": "container:x"}, "userns", "expected one of host, auto, keep-id, nomap"),
        ({"tmpfs": ["x"]}, "tmpfs[0]", "absolute path"),
        ({"devices": ["/dev/a:/dev/b:x"]}, "devices[0]", 'letters of "rwm"'),
        ({"volumes": ["/x"]}, "volumes[0]", "host:container"),
        ({"ulimit": {"nofile": "x"}}, "ulimit.nofile", "SOFT"),
        ({"ports": ["a"], "port_map": {"a": 1}}, "port_map", "cannot be combined"),
    ],
)
def test_config_errors_name_their_place(config: dict[str, Any], path: str, why: str) -> None:
    with pytest.raises(ConfigError, match=why) as caught:
        decode(PodmanConfig, {"image": "a", **config})
    assert [found for found, _ in caught.value.problems] == [path]


def test_interpolated_values_are_accepted() -> None:
    text = "${meta.x}"
    lists = ("args", "volumes", "tmpfs", "devices", "extra_hosts")
    texts = (
        "image",
        "userns",
        "shm_size",
        "memory_swap",
        "memory_reservation",
        "image_pull_timeout",
        "network_mode",
    )
    config = {**{key: [text] for key in lists}, **dict.fromkeys(texts, text), "logging": {"driver": text}}
    assert check(PodmanConfig, config) == []


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("", "unix:///run/podman/podman.sock" if os.geteuid() == 0 else f"unix:///run/user/{os.geteuid()}/podman/podman.sock"),
        ("/x/podman.sock", "unix:///x/podman.sock"),
        ("unix:///x/podman.sock", "unix:///x/podman.sock"),
        ("unix://run/podman/podman.sock", "unix:///run/podman/podman.sock"),
    ],
)  # fmt: skip
def test_the_socket(given: str, expected: str) -> None:
    assert decode(PodmanSettings, {"socket_path": given}).as_docker().endpoint == expected


@pytest.mark.parametrize(
    ("settings", "path"),
    [
        ({"socket_path": "tcp://10.0.0.1:8080"}, "socket_path"),
        ({"client_http_timeout": "60s"}, "client_http_timeout"),
        ({"recover_stopped": True}, "recover_stopped"),
        ({"gc": {"image_delay": "x"}}, "gc.image_delay"),
        ({"extra_labels": ["color"]}, "extra_labels"),
        ({"endpoint": "unix:///x"}, "endpoint"),
    ],
)
def test_settings_errors_name_their_place(settings: dict[str, Any], path: str) -> None:
    with pytest.raises(ConfigError) as caught:
        decode(PodmanSettings, settings)
    assert [found for found, _ in caught.value.problems] == [path]


async def test_without_podman_the_driver_is_not_there(tmp_path: Path) -> None:
    context = DriverContext(
        node_id="n", node_name="n", data_dir=tmp_path, config={"socket_path": f"{tmp_path}/podman.sock"}
    )
    driver = PodmanDriver(context)
    found = await driver.fingerprint()
    await driver.close()
    assert (found.health, found.attributes) == ("undetected", {})
    assert found.description == (
        "no podman: `systemctl enable --now podman.socket` starts its API; "
        f"there is no socket {tmp_path}/podman.sock"
    )


def test_options_of_a_volume_may_be_separated_by_colons():
    config = PodmanConfig(image="x", volumes=["/a:/b:rw:rprivate", "/c:/d:ro,z", "/e:/f"])
    assert config.problems() == []
    assert config.as_docker().volumes == ["/a:/b:rw,rprivate", "/c:/d:ro,z", "/e:/f"]


def test_gpus_are_cdi_devices_where_podman_does_not_ignore_them():
    wanted = {"Driver": "cdi", "DeviceIDs": ["nvidia.com/gpu=GPU-1", "nvidia.com/gpu=GPU-2"]}
    assert gpu_request("GPU-1,GPU-2", "5.4.0") == gpu_request("GPU-1,GPU-2", "5.10.0-dev") == wanted
    with pytest.raises(DriverError, match=r"GPUs need podman 5\.4 or newer, and this node has 4\.3\.1"):
        gpu_request("GPU-1", "4.3.1")


@pytest.mark.parametrize(
    ("path", "advice"), [("/run", "systemctl enable"), ("/run/user/7", "systemctl --user enable")]
)
def test_the_advice_fits_the_owner_of_the_socket(path, advice):
    assert advice in for_podman(f"no Docker engine: there is no socket {path}/podman/podman.sock")

"""What the limits of a namespace allow a job."""

from importlib import import_module

import msgspec
import pytest

from daemon.jobspec.rules.limits import check_limits, pool_refusal
from daemon.jobspec.rules.restricted import ALLOWED
from daemon.model.artifact import Artifact
from daemon.model.job import VolumeMount
from daemon.model.networking.connect import Connect, Gateway, IngressGateway, TerminatingGateway
from daemon.model.networking.service import Check, Service
from daemon.model.resources import DeviceRequest, Network, Port, Resources
from daemon.model.scopes import Capabilities, Namespace, PoolLimits
from daemon.model.template import Template
from plugins.manager import BUILT_IN
from tests.support.serverkit import make_job

RESTRICTED = Namespace(name="web", restricted=True)
BRIDGE = Network(mode="bridge", dynamic_ports=(Port(label="http"),))


def refused(space, driver="docker", networks=(BRIDGE,), **task):
    job = make_job(group={"networks": networks}, task={"driver": driver, "config": {}, **task})
    return [str(each) for each in check_limits(job, space)]


@pytest.mark.parametrize(
    ("limits", "allowed"),
    [
        (None, "default all gpu app-1"),
        (PoolLimits(default="gpu"), "default all gpu app-1"),
        (PoolLimits(allowed=()), "default"),
        (PoolLimits(default="gpu", allowed=("a*",)), "gpu app-1"),
        (PoolLimits(allowed=("all",)), "default all"),
        (PoolLimits(allowed=("*",)), "default all gpu app-1"),
        (PoolLimits(denied=("g*",)), "default app-1"),
        (PoolLimits(default="gpu", denied=("*",)), "gpu"),
    ],
)
def test_the_pools_that_a_namespace_may_use(limits, allowed):
    space = Namespace(name="web", node_pool_configuration=limits)
    assert [
        pool for pool in ("default", "all", "gpu", "app-1") if not pool_refusal(space, pool)
    ] == allowed.split()


def test_disabled_drivers_win_over_enabled_ones():
    may = Capabilities(enabled_task_drivers=("docker", "exec"), disabled_task_drivers=("exec",))
    space = Namespace(name="web", capabilities=may)
    assert [driver for driver in ("docker", "exec", "raw_exec") if not refused(space, driver)] == ["docker"]
    assert refused(space, "exec")[0].endswith('does not allow the driver "exec" (use docker)')


def test_a_disabled_network_mode_cannot_be_had_in_another_way():
    space = Namespace(name="web", capabilities=Capabilities(disabled_network_modes=("host",)))
    assert not refused(space) and not refused(space, "podman", config={"network_mode": "task:db"})
    assert refused(space, networks=(Network(),)) and refused(space, networks=())
    for mode in ("host", "${NOMAD_META_mode}", "container:other"):
        assert "network_mode" in refused(space, config={"network_mode": mode})[0]


#: driver -> its config block, and the keys that are refused whatever their value is.
FORBIDDEN = {
    "exec": ("exec_driver", "ExecConfig", "cap_add pid_mode ipc_mode"),
    "java": ("java_driver", "JavaConfig", "cap_add pid_mode ipc_mode"),
    "docker": ("docker_driver", "DockerConfig",
        """volumes volume_driver mount mounts network_mode network_aliases ipv4_address ipv6_address mac_address logging
        load privileged cap_add security_opt cpuset_cpus memory_hard_limit pids_limit oom_score_adj storage_opt sysctl
        ulimit devices runtime cgroupns ipc_mode pid_mode uts_mode userns_mode container_exists_attempts"""),
    "podman": ("podman_driver", "PodmanConfig",
        """volumes devices network_mode logging privileged cap_add security_opt selinux_opts apparmor_profile userns
        sysctl ulimit pids_limit memory_reservation memory_swap memory_swappiness"""),
    "mock_driver": ("mock_driver", "MockConfig",
        """start_error start_error_recoverable start_block_for kill_after exit_signal exit_err_msg signal_error
        stdout_repeat stdout_repeat_duration stderr_repeat stderr_repeat_duration exec_command"""),
}  # fmt: skip


@pytest.mark.parametrize("driver", FORBIDDEN)
def test_every_config_key_is_judged_for_a_value_that_the_node_expands(driver):
    module, name, forbidden = FORBIDDEN[driver]
    keys = set(getattr(import_module(f"plugins.{module}.config"), name).__struct_encode_fields__)
    found = {key for key in (*keys, "future") if refused(RESTRICTED, driver, config={key: "${NOMAD_META_x}"})}
    assert found == {*forbidden.split(), "future"}, "a new key is refused; list it here, or allow it"
    assert set(ALLOWED[driver]) <= keys


def test_all_other_drivers_are_refused():
    for driver in (*BUILT_IN.keys() - FORBIDDEN.keys(), "raw_exec", "containerd"):
        assert f'"{driver}" is not allowed' in refused(RESTRICTED, driver)[0]


@pytest.mark.parametrize(
    ("allowed", "usable"),
    [
        ((), ""),
        (("gpu",), "gpu nvidia/gpu nvidia/gpu/t4 nvidia/gpu/a100 amd/gpu"),
        (("nvidia/gpu",), "nvidia/gpu nvidia/gpu/t4 nvidia/gpu/a100"),
        (("nvidia/gpu/t4", "usb"), "nvidia/gpu/t4 usb gpu/usb acme/usb/gpu"),
        (("nvidia", "t4", "gp"), ""),
    ],
)
def test_an_allowed_device_covers_only_requests_that_can_get_nothing_else(allowed, usable):
    space = Namespace(name="web", restricted=True, allowed_devices=allowed)
    names = "gpu nvidia/gpu nvidia/gpu/t4 nvidia/gpu/a100 amd/gpu usb gpu/usb acme/usb/gpu"
    for name in names.split():
        problems = refused(space, resources=Resources(devices=(DeviceRequest(name=name, count=2),)))
        assert len(problems) == (name not in usable.split()), name
        assert all(f'add "{name}" to the namespace\'s allowed_devices' in problem for problem in problems)


WITH_PLUGIN = Namespace(name="web", restricted=True, allowed_plugin_drivers=("vm",), allowed_devices=("gpu",))


def test_an_allowed_plugin_driver_judges_its_own_config():
    assert refused(WITH_PLUGIN, "vm", config={"kernel": "${NOMAD_META_x}", "privileged": True}) == []
    [problem] = refused(WITH_PLUGIN, "other")
    assert "allowed_plugin_drivers" in problem


@pytest.mark.parametrize(
    "task",
    [
        {"user": "root"},
        {"templates": (Template(data="x", uid=0),)},
        {"networks": ()},
        {"networks": (Network(mode="cni/flat"),)},
        {"networks": (Network(mode="bridge", reserved_ports=(Port(label="ssh", value=22),)),)},
        {"volume_mounts": (VolumeMount(volume="v", destination="/v", propagation_mode="bidirectional"),)},
        {"artifacts": (Artifact(source="http://files.example/a"),)},
        {"services": (Service(name="s", port_label="4646"),)},
        {"resources": Resources(devices=(DeviceRequest(name="gpu"), DeviceRequest(name="usb")))},
    ],
)
def test_all_other_rules_hold_for_an_allowed_plugin_driver(task):
    assert len(refused(WITH_PLUGIN, "vm", **task)) == 1


def test_no_setting_opens_a_built_in_driver():
    space = msgspec.structs.replace(WITH_PLUGIN, allowed_plugin_drivers=("raw_exec", "docker"))
    [problem] = refused(space, "raw_exec")
    assert "without any sandbox" in problem and "allowed_plugin_drivers" not in problem
    assert refused(space, config={"privileged": True})
    assert refused(space, config={"devices": [{"host_path": "/dev/nvidia0"}]})
    assert refused(space, config={"runtime": "nvidia"})


def gateway(**kind):
    return (Service(name="gate", connect=Connect(gateway=Gateway(**kind))),)


def checked(**check):
    return (Service(name="s", port_label="http", checks=(Check(type="tcp", **check),)),)


@pytest.mark.parametrize(
    "task",
    [
        {"config": {"network_mode": "bridge", "privileged": False, "security_opt": ["no-new-privileges"]}},
        {"config": {"mount": [{"type": "tmpfs", "target": "/t"}]}, "user": "root", "networks": ()},
        {
            "config": {
                "mount": {"type": "bind", "source": "local/0-conf/.env", "target": "/t", "readonly": True}
            }
        },
        {"config": {"mounts": [{"type": "volume", "target": "/t", "volume_options": [{"no_copy": True}]}]}},
        {"config": {"ulimit": {"nofile": "9:9"}, "logging": {"type": "local", "config": {"max-size": "1m"}}}},
        {"config": {"security_opt": ["no-new-privileges:true"]}},
        {"driver": "exec", "config": {"pid_mode": "private"}, "networks": (Network(mode="none"),)},
        {"artifacts": (Artifact(source="https://files.example/${NOMAD_META_v}.tgz"),)},
        {"services": checked()},
        {"services": checked(port_label="80", address_mode="alloc")},
        {"services": gateway(ingress=IngressGateway())},
        {"services": (Service(name="s", port_label="80", address_mode="driver"),)},
    ],
)
def test_a_restricted_namespace_allows(task):
    assert refused(RESTRICTED, **task) == []


@pytest.mark.parametrize(
    "task",
    [
        {"config": {"network_mode": "host"}},
        {"config": {"privileged": True}},
        {"config": {"security_opt": ["no-new-privileges", "seccomp=unconfined"]}},
        {
            "config": {
                "mount": [
                    {"type": "tmpfs", "target": "/t"},
                    {"type": "bind", "source": "local", "target": "/u"},
                ]
            }
        },
        {"config": {"mount": {"type": "${NOMAD_META_x}", "target": "/t"}}},
        *(
            {"config": {"mount": {"type": "bind", "source": source, "target": "/t"}}}
            for source in (
                "/local/a",
                "local/../../a",
                "secrets/..",
                "local/${NOMAD_META_x}",
                "../alloc/a",
                "local/a\n",
            )
        ),
        {"config": {"mount": {"type": "bind", "source": "local/a", "target": "/t", "bind_options": {}}}},
        {"config": {"mount": {"type": "volume", "source": "theirs", "target": "/t"}}},
        {"config": {"mount": {"type": "volume", "target": "/t", "volume_options": {"driver_config": {}}}}},
        {"config": {"ulimit": [{"nofile": "9"}, {"memlock": "-1"}]}},
        {"config": {"logging": {"type": "syslog"}}},
        {"config": {"logging": {"driver": "syslog"}}},
        {"config": {"logging": [{"config": [{"syslog-address": "tcp://127.0.0.1:1"}]}]}},
        {"driver": "exec", "networks": ()},
        {"driver": "java", "user": "postgres"},
        {"driver": "exec", "templates": (Template(data="x", uid=0),)},
        {"networks": (Network(mode="cni/flat"),)},
        {"networks": (Network(mode="bridge", reserved_ports=(Port(label="ssh", value=22),)),)},
        {"resources": Resources(devices=(DeviceRequest(name="gpu"),))},
        {"volume_mounts": (VolumeMount(volume="v", destination="/v", propagation_mode="bidirectional"),)},
        {"artifacts": (Artifact(source="http://files.example/a"),)},
        {"artifacts": (Artifact(source="${NOMAD_META_url}"),)},
        {"artifacts": (Artifact(source="https://files.example/a", insecure=True),)},
        {"services": checked(port_label="4646")},
        {"services": gateway(ingress=IngressGateway()), "networks": (Network(),)},
        {"services": gateway(terminating=TerminatingGateway())},
        {"services": (Service(name="s", port_label="http", address="127.0.0.1"),)},
        {"services": (Service(name="s", port_label="4646"),)},
        {"services": (Service(name="s", port_label="${NOMAD_META_port}"),)},
        {"services": (Service(name="s-sidecar-proxy"),)},
        {"services": (msgspec.structs.replace(checked()[0], address="db.example"),)},
    ],
)
def test_a_restricted_namespace_refuses(task):
    assert len(refused(RESTRICTED, **task)) == 1
    assert refused(Namespace(name="web"), **task) == []

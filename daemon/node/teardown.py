"""Ends all that outlives the agent of a node: tasks, containers, helper processes, networks and mounts. Blocking.

The agent must have stopped. Each step can be repeated, and none deletes a file of a task.
"""

import asyncio
import os
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

import docker
import psutil

from daemon.model.errors import EncampError
from daemon.node.config import NodeConfig
from daemon.node.disk import memory
from daemon.node.disk.layout import AllocLayout
from daemon.node.identity import load_identity
from daemon.node.network import networkd
from daemon.node.network.kinds import AllNetworks
from daemon.node.network.plan import Bridge
from daemon.node.network.private.files import remove_all
from daemon.node.network.programs import NetworkProblem
from daemon.rpc.local_agents import answers
from plugins import mounts
from plugins.cgroups.detect import find_machine
from plugins.cgroups.layout import parent_name
from plugins.common import DriverError
from plugins.docker_driver.create import LABEL_NODE
from plugins.docker_driver.stream import DEFAULT_ENDPOINT
from plugins.helpers import kinds
from plugins.supervisor.client import SupervisorClient

#: for tasks that the agent has not stopped in order.
_GRACE_S = 30
_LASTING = {helper.module for helper in (kinds.SUPERVISOR, kinds.PROXY, kinds.INGRESS, kinds.DNS_STANDBY)}


def tear_down(config: NodeConfig) -> Iterator[str]:
    """Yields what has failed."""
    if not config.state_path.exists():
        return
    for what, step in (
        ("containers", _remove_containers),
        ("tasks", _end_tasks),
        ("tasks", _require_no_tasks),
        ("helper processes", _end_helpers),
        ("part of the private network", _remove_private_network),
        ("networks", _remove_networks),
        ("mounts", _unmount),
        ("secrets in memory", _forget_secrets),
    ):
        try:
            step(config)
        except (
            OSError,
            DriverError,
            EncampError,
            NetworkProblem,
            docker.errors.DockerException,
            psutil.Error,
        ) as error:
            yield f"its {what}: {error}"


def _engines(config: NodeConfig) -> Iterator[str]:
    runtime = f"/run/user/{os.geteuid()}" if os.geteuid() else "/run"
    for driver, key, usual in (
        ("docker", "endpoint", os.environ.get("DOCKER_HOST") or DEFAULT_ENDPOINT),
        ("podman", "socket_path", f"unix://{runtime}/podman/podman.sock"),
    ):
        endpoint = config.plugin_config.get(driver, {}).get(key) or usual
        path = endpoint.removeprefix("unix://")
        if path.startswith("/") and answers(Path(path)):
            yield f"unix://{path}"


def _remove_containers(config: NodeConfig) -> None:
    label = f"{LABEL_NODE}={load_identity(config.state_path).node_id}"
    for endpoint in _engines(config):
        with closing(docker.APIClient(endpoint, version="auto")) as engine, ThreadPoolExecutor(8) as pool:
            ids = [each["Id"] for each in engine.containers(all=True, filters={"label": label})]
            for stopping in [pool.submit(engine.stop, id_, _GRACE_S) for id_ in ids]:
                stopping.result()
            for id_ in ids:
                engine.remove_container(id_, force=True)


def _end_tasks(config: NodeConfig) -> None:
    directory = config.data_dir / "supervisor"

    async def end() -> None:
        # if it has crashed, a new one finds the tasks
        supervisor = await SupervisorClient.ensure(directory)
        try:
            ids = [task.id for task in await supervisor.list()]
            await asyncio.gather(*(supervisor.stop(id_, signal.SIGTERM, _GRACE_S) for id_ in ids))
            await asyncio.gather(*map(supervisor.destroy, ids))
        finally:
            await supervisor.shutdown(force=True)

    if directory.exists():
        asyncio.run(end())
    cgroups = find_machine()
    for root in cgroups.roots.values() if cgroups else ():
        for folder, _, _ in os.walk(Path(root, parent_name(str(directory))), topdown=False):
            with suppress(OSError):
                os.rmdir(folder)


def _require_no_tasks(config: NodeConfig) -> None:
    """Containers can outlive their engine, and the tasks of a third-party driver its process."""
    alloc_ids = {folder.name for folder in config.alloc_path.glob("*/")}
    for process in psutil.process_iter(["environ", "name"]):
        if (process.info["environ"] or {}).get("NOMAD_ALLOC_ID") in alloc_ids:
            name = process.info["name"]
            raise OSError(
                f"process {process.pid} ({name}) still runs; start its container engine, or kill it"
            )


def _end_helpers(config: NodeConfig) -> None:
    roots = config.data_dir.resolve(), config.state_path.resolve()
    found = []
    for process in psutil.process_iter(["cmdline", "cwd"]):
        words = process.info["cmdline"] or []
        if "-m" not in words[:-1] or words[words.index("-m") + 1] not in _LASTING:
            continue
        places = (
            Path(word).resolve() for word in (*words[1:], process.info["cwd"] or "") if word.startswith("/")
        )
        if any(place.is_relative_to(root) for place in places for root in roots):
            with suppress(psutil.NoSuchProcess):
                found += [process, *process.children(recursive=True)]
    for process in found:
        with suppress(psutil.NoSuchProcess):
            process.kill()
    psutil.wait_procs(found, timeout=_GRACE_S)


def _remove_private_network(config: NodeConfig) -> None:
    if config.private_network_path.exists():
        remove_all(config)


def _remove_networks(config: NodeConfig) -> None:
    with closing(AllNetworks(config)) as networks:
        networks.open()
        networks.keep_only(())
    if left := next(config.state_path.glob("*networks/*/"), None):
        raise OSError(f"that of allocation {left.name} could not be removed")
    networkd.forget(Bridge.of(config.client))


def _unmount(config: NodeConfig) -> None:
    """The directories of data and of allocations may themselves be the operator's disks."""
    for root in (*config.alloc_path.glob("*/"), *config.data_dir.glob("drivers/*/"), config.data_dir / "csi"):
        mounts.unmount_below(root)


def _forget_secrets(config: NodeConfig) -> None:
    for folder in config.alloc_path.glob("[!.]*/"):
        memory.forget(AllocLayout(config.alloc_path, folder.name))

"""`encamp node allow`: adds what jobs need to the configuration of this machine's agent."""

import os
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from daemon.api.agent import AGENT_HEALTH
from daemon.api.jobs import JOB_GET
from daemon.api.nodes import NODE_GET
from daemon.cli import job_file
from daemon.cli.cluster import allowances
from daemon.cli.cluster.machine import Machine, folder_option, replace_config_file, wait_until
from daemon.cli.connection import connect
from daemon.cli.connection.session import Session
from daemon.cli.framework import command, current_console, current_settings, option
from daemon.cli.lookup import complete, resolve
from daemon.cli.terminal.confirm import confirm
from daemon.cli.terminal.console import Console
from daemon.cli.terminal.text import clean
from daemon.compose.facts import ClusterFacts
from daemon.config.allowed import ALLOWED_FILE, HEAD, dotted, united
from daemon.config.generated import as_hcl
from daemon.config.load import read_layer
from daemon.config.settings import AgentConfig
from daemon.model.enums import NodeStatus
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied
from daemon.model.job import Job
from daemon.model.storage.volume import DynamicVolume
from daemon.rpc.local_agents import answers
from plugins.docker_driver.grants import GRANTS_ATTRIBUTE, grants_of

_KNOWN_S = 30.0
#: what a setting allows beyond the job's own needs.
_WIDE = {
    f"{allowances.DOCKER}.volumes.enabled": "volumes.enabled lets jobs mount every path of this machine.",
    f"{allowances.DOCKER}.allow_privileged": "allow_privileged lets containers act as root on this machine.",
}


class _Wish(NamedTuple):
    job: Job
    volumes: tuple[DynamicVolume, ...] = ()
    link_targets: frozenset[str] = frozenset()
    #: that of a Compose project with relative paths, if it is not allowed yet.
    folder: str = ""


@command("allow", example="sudo encamp node allow compose.yaml\nsudo encamp node allow -job photos")
@partial(job_file.file_options, is_required=False)
@complete.job_option("A job of the cluster, in place of FILE.", "job_name")
@option(
    "-in-place",
    is_flag=True,
    help="Also allow the folder of the Compose file, so that a new project's relative paths are not copied.",
)
@option("-yes", is_flag=True, help="Do not ask for confirmation.")
@option("-dry-run", is_flag=True, help="Only show the settings.")
@folder_option
def allow(
    file: str | None,
    job_name: str,
    in_place: bool,
    yes: bool,
    dry_run: bool,
    folder: Path | None,
    **given: Any,
) -> None:
    """Show the settings that this machine's agent lacks for a Compose file or a job file, and add them.

    With -job, it does so for a job of the cluster and its registered volumes; without FILE and -job, for all jobs that
    you may read. The settings go into node-allow.hcl beside the agent's configuration. The agent is restarted, and its
    tasks keep running.
    """
    if file and job_name:
        raise InvalidInput("name a file or -job, and not both")
    if not file and (in_place or any(given.values())):
        raise InvalidInput("these options are for a file; name one")
    settings = current_settings()
    console = current_console()
    machine = Machine(folder)
    with machine.locked():
        config = _node_config(machine)
        if file:
            wishes = [_of_file(console, config, file, given, in_place=in_place)]
        else:
            with connect.session(settings, console) as session:
                wishes = _of_cluster(session, job_name)
        additions = _show(console, machine, config, wishes)
        if not additions or dry_run:
            return
        if not yes:
            confirm()
        _add(machine, additions)
    console.line("The agent has restarted with these settings.")
    _await_servers(console, machine)


def _node_config(machine: Machine) -> AgentConfig:
    """Raises: Conflict, ConfigErrors."""
    if not any(machine.config_dir.iterdir()):
        raise Conflict(f"{machine.config_dir} has no configuration; run this command on the node itself")
    config = machine.config()
    if not config.client.enabled:
        raise Conflict("this machine's agent runs no tasks; run this command on the node itself")
    return config


def _of_file(
    console: Console, config: AgentConfig, file: str, given: dict[str, Any], *, in_place: bool
) -> _Wish:
    """As a new project on this node. It asks no server, because root on a node may have no token."""
    roots = allowances.docker_settings(config).volumes.allowed_paths
    lacking_folder = ""

    def find_node(folder: str, _: object) -> str:
        nonlocal lacking_folder
        lacking_folder = "" if allowances.is_below(folder, roots) else folder
        return config.name if in_place or not lacking_folder else ""

    cluster = ClusterFacts(knows_volumes=False, find_node=find_node)
    result = job_file.parse(file, look_up=lambda *_: cluster, **given)
    if result.job is None or result.errors:
        job_file.checked(console, file, result)
    assert result.job is not None
    if lacking_folder and not in_place:
        console.line(
            clean(
                f"A new project's relative paths are copied. With -in-place, they stay in {lacking_folder}."
            )
        )
    plan = getattr(result, "plan", None)
    link_targets = frozenset(plan.link_targets if plan else ())
    return _Wish(result.job, link_targets=link_targets, folder=lacking_folder if in_place else "")


def _of_cluster(session: Session, job_name: str) -> list[_Wish]:
    if job_name:
        stubs = [resolve.job(session, job_name)]
    else:
        stubs = [
            stub for stub in session.jobs(namespace=session.settings.namespace or "*") if not stub.parent_id
        ]
    volumes = {
        namespace: _volumes(session, namespace) for namespace in sorted({stub.namespace for stub in stubs})
    }
    wishes = []
    for stub in stubs:
        try:
            job = session.call(JOB_GET, id=stub.id, namespace=stub.namespace).job
        except (NotFound, PermissionDenied) as error:
            if job_name:
                raise
            session.console.warn(clean(f'the job "{stub.id}" is left out: {error.message}'))
        else:
            wishes.append(_Wish(job, volumes[stub.namespace]))
    return wishes


def _volumes(session: Session, namespace: str) -> tuple[DynamicVolume, ...]:
    try:
        return tuple(session.volumes(namespace=namespace))
    except PermissionDenied as error:
        session.console.warn(
            clean(f'the volumes of the namespace "{namespace}" are left out: {error.message}')
        )
        return ()


def _show(console: Console, machine: Machine, config: AgentConfig, wishes: list[_Wish]) -> dict[str, Any]:
    """Returns the settings that it has shown."""
    additions: dict[str, Any] = {}
    lines = []
    for job, volumes, link_targets, folder in wishes:
        lacking = allowances.lacking(config, job, volumes, link_targets)
        if folder:
            lacking = united(lacking, {allowances.ALLOWED_PATHS: [folder]})
        if lacking:
            additions = united(additions, lacking)
            where = "" if job.namespace == "default" else f' in the namespace "{job.namespace}"'
            lines += [f'The job "{job.id}"{where} needs:', ""]
            lines += [*(f"    {line}".rstrip() for line in as_hcl(lacking).splitlines()), ""]
        if ports := allowances.ingress_ports(config, job):
            lines.append(
                f"It publishes port {ports[0]}, so the ingress is turned off: this node will serve no routes."
            )
    if not additions:
        console.line(
            "The agent's configuration allows all that is needed. If you have edited it, restart the agent."
        )
        return {}
    for value in additions.values():
        paths = [item for item in value if item.startswith("/")] if isinstance(value, list) else []
        links = {path: real for path in paths if (real := os.path.realpath(path)) != path}
        lines += [f"{path} is a link to {real}, which is allowed with it." for path, real in links.items()]
    lines += [remark for key, remark in _WIDE.items() if key in additions]
    lines.append(f"This is added to what is allowed already, in {machine.config_dir / ALLOWED_FILE}.")
    lines.append("It holds for all jobs on this node. The agent is restarted, and its tasks keep running.")
    console.lines(map(clean, lines))
    return additions


def _add(machine: Machine, additions: dict[str, Any]) -> None:
    """If the agent does not take them, the file is as before. Raises: EncampError, OSError."""
    path = machine.config_dir / ALLOWED_FILE
    before = path.read_bytes() if path.exists() else None
    settings = dotted(read_layer(path)) if before is not None else {}
    replace_config_file(path, (HEAD + as_hcl(united(settings, additions))).encode())
    try:
        machine.restart(machine.config())
    except BaseException:
        if before is None:
            path.unlink()
        else:
            replace_config_file(path, before)
        raise


def _await_servers(console: Console, machine: Machine) -> None:
    """The next command decides by what the servers know of the node, and may copy a folder that could stay."""
    config = machine.config()
    if not answers(machine.socket(config)):
        return
    grants = grants_of(allowances.docker_settings(config))
    with machine.session(config, console) as session:

        def is_known() -> bool:
            node = session.call(NODE_GET, id=session.call(AGENT_HEALTH).node_id, allow_stale=False).node
            return node.status == NodeStatus.READY and node.attributes.get(GRANTS_ATTRIBUTE) == grants

        with console.patience("the servers"):
            if not wait_until(is_known, _KNOWN_S):
                console.warn(
                    "the servers do not have these settings yet; is Docker running? See `encamp node status`"
                )

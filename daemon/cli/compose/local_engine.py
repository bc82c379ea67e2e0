"""Checks a Compose project against the settings of its nodes, and against the user's own engine."""

import json
import shlex
from contextlib import suppress
from functools import cached_property

import msgspec

from daemon.api.nodes import NODE_GET
from daemon.cli.cluster.allowances import docker_configs
from daemon.cli.compose.own_node import own_node_id
from daemon.cli.compose.user_engine import docker
from daemon.cli.connection.session import Session
from daemon.compose.plan import ProjectPlan
from daemon.config.generated import as_hcl
from daemon.model.errors import Conflict, PermissionDenied
from daemon.model.job import Job
from daemon.model.node import Node
from daemon.scheduler.fit.node_values import value_on
from daemon.scheduler.fit.operators import holds
from plugins.docker_driver.grants import GRANTS_ATTRIBUTE, missing_settings
from plugins.docker_driver.settings import DockerSettings
lazy from plugins.docker_driver.facts import ENGINE_ATTRIBUTE, engine_id


class Nodes:
    """The nodes that could run a project. Raises: PermissionDenied."""

    def __init__(self, session: Session, job: Job) -> None:
        self._session = session
        self._job = job

    @cached_property
    def all(self) -> list[Node]:
        job = self._job
        wanted = (
            each for each in self._session.ready_nodes() if job.node_pool in ("", "all", each.node_pool)
        )
        return [
            node
            for node in (self._session.call(NODE_GET, id=each.id).node for each in wanted)
            if "driver.docker" in node.attributes
            and all(
                holds(each.operand, value_on(node, each.l_target), value_on(node, each.r_target))
                for each in job.constraints
            )
        ]

    @cached_property
    def local(self) -> list[Node]:
        """Those with the user's engine."""
        ours = engine_id(json.loads(docker("info", "--format", "{{json .}}")))
        return [each for each in self.all if each.attributes.get(ENGINE_ATTRIBUTE) == ours]


def require_settings(session: Session, job: Job, plan: ProjectPlan, node: Node | None = None) -> None:
    """Raises Conflict, with all that an agent lacks, unless a node of the project allows its containers."""
    tasks = (task for group in job.task_groups if group.is_wanted for task in group.tasks)
    # what runs already is allowed
    changed = (
        task
        for task in tasks
        if getattr(plan.cluster.running_tasks.get(task.name), "config", None) != task.config
    )
    configs = docker_configs(changed)
    if not missing_settings(configs, DockerSettings(), plan.link_targets):
        return
    lacking = {}
    with suppress(PermissionDenied):
        candidates = [node] if node is not None else _candidates(session, job, plan)
        for each in candidates:
            if GRANTS_ATTRIBUTE not in each.attributes:
                return
            settings = msgspec.json.decode(each.attributes[GRANTS_ATTRIBUTE], type=DockerSettings)
            lacking[each.name] = missing_settings(configs, settings, plan.link_targets)
    names = sorted((name for name in lacking if lacking[name]), key=lambda name: len(lacking[name]))
    if not names:
        return
    block = as_hcl({f'plugin "docker".config.{key}': value for key, value in lacking[names[0]].items()})
    text = f'node {names[0]} does not allow all that the project "{job.id}" asks for. {how_to_allow(plan)}\n\n{block}'
    if len(names) == len(lacking) and (job.colocate or len(names) == 1):
        raise Conflict(text)
    session.console.note(f"Unless `x-encamp: {{node: NAME}}` names another one, note that {text}")


def how_to_allow(plan: ProjectPlan) -> str:
    """The sentence before a block of settings."""
    command = shlex.join(["sudo", "encamp", "node", "allow", *plan.arguments])
    return f"Run `{command}` there. Or add this to its agent's configuration, and restart the agent:"


def _candidates(session: Session, job: Job, plan: ProjectPlan) -> list[Node]:
    home = {plan.place.node_id or own_node_id(job, plan, session)} - {""}
    if job.colocate and plan.cluster.running_tasks:
        allocs = session.allocations(job=job.id, namespace=job.namespace)
        home |= {alloc.node_id for alloc in allocs if not alloc.terminal}
    return [session.call(NODE_GET, id=id_).node for id_ in home] or Nodes(session, job).all


def warn_of_docker_volumes(session: Session, plan: ProjectPlan) -> None:
    """Say so if a volume that the cluster lacks has data in the user's engine."""
    missing = {
        name: source
        for name, source in plan.sources.items()
        if name not in plan.cluster.volumes and "/" not in source
    }
    with suppress(Conflict):
        present = docker("volume", "ls", "--quiet", timeout_s=5).split() if missing else []
        for name, source in missing.items():
            if source in present:
                session.console.warn(
                    f'the volume "{name}" does not get the data of your Docker volume "{source}"; '
                    "`encamp job run -adopt` copies it. Once the job has started, first stop it and delete that volume"
                )


def require_not_in_compose(session: Session, job: Job, plan: ProjectPlan) -> None:
    """Two copies of a project on one machine would share its host paths and ports. Raises: Conflict."""
    running = []
    with suppress(Conflict, PermissionDenied):
        wanted = f"--filter=label=com.docker.compose.project={job.id}"
        found = (
            []
            if plan.cluster.running_tasks
            else docker(
                "ps", wanted, "--filter=label=com.docker.compose.oneoff", "--format={{.Names}}", timeout_s=5
            ).split()
        )
        running = found if found and Nodes(session, job).local else []
    if running:
        raise Conflict(
            f'Docker Compose runs the project "{job.id}" on a node ({", ".join(running[:3])}); take it over with '
            "`encamp job run -adopt`, or stop it first"
        )

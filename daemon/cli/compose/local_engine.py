"""What a Compose project needs from the user's own engine: it builds images, and may hold the project's data."""

import json
import shlex
from contextlib import suppress
from functools import cached_property

import msgspec

from daemon.api.allocs import ALLOC_LIST
from daemon.api.node_list import NODE_LIST
from daemon.api.nodes import NODE_GET
from daemon.cli.cluster.allowances import docker_configs
from daemon.cli.compose.user_engine import TRANSFER_S, docker, inspect, run_visibly
from daemon.cli.session import Session
from daemon.cli.text import clean
from daemon.compose.build import Build, registry_of
from daemon.compose.storage import Needs
from daemon.config.generated import as_hcl
from daemon.model.enums import NodeStatus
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
        job, stubs = self._job, (each for page in self._session.pages(NODE_LIST) for each in page.nodes)
        wanted = (
            each
            for each in stubs
            if each.status == NodeStatus.READY and job.node_pool in ("", "all", each.node_pool)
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

    def without_image(self) -> list[str]:
        """The names of those with another engine. A colocated job needs an image only where it has run last."""
        pages = self._session.pages(ALLOC_LIST, job=self._job.id, namespace=self._job.namespace)
        allocs = sorted(
            (each for page in pages for each in page.allocations), key=lambda each: each.create_index
        )
        home = {each.node_id for each in allocs[-1:] if self._job.colocate}
        return [each.name for each in self.all if each not in self.local and each.id in (home or {each.id})]


def require_settings(session: Session, job: Job, needs: Needs, node: Node | None = None) -> None:
    """Raises Conflict, with all that an agent lacks, unless a node of the project allows its containers."""
    tasks = (task for group in job.task_groups if group.is_wanted for task in group.tasks)
    # what runs already is allowed
    changed = (
        task for task in tasks if getattr(needs.deployed.get(task.name), "config", None) != task.config
    )
    configs = docker_configs(changed)
    if not missing_settings(configs, DockerSettings(), needs.link_targets):
        return
    lacking = {}
    with suppress(PermissionDenied):
        candidates = [node] if node is not None else _candidates(session, job, needs)
        for each in candidates:
            if GRANTS_ATTRIBUTE not in each.attributes:
                return
            settings = msgspec.json.decode(each.attributes[GRANTS_ATTRIBUTE], type=DockerSettings)
            lacking[each.name] = missing_settings(configs, settings, needs.link_targets)
    names = sorted((name for name in lacking if lacking[name]), key=lambda name: len(lacking[name]))
    if not names:
        return
    block = as_hcl({f'plugin "docker".config.{key}': value for key, value in lacking[names[0]].items()})
    text = f'node {names[0]} does not allow all that the project "{job.id}" asks for. {how_to_allow(needs)}\n\n{block}'
    if len(names) == len(lacking) and (job.colocate or len(names) == 1):
        raise Conflict(text)
    session.console.note(f"Unless `x-encamp: {{node: NAME}}` names another one, note that {text}")


def how_to_allow(needs: Needs) -> str:
    """The sentence before a block of settings."""
    command = shlex.join(["sudo", "encamp", "node", "allow", *needs.arguments])
    return f"Run `{command}` there. Or add this to its agent's configuration, and restart the agent:"


def _candidates(session: Session, job: Job, needs: Needs) -> list[Node]:
    home = {needs.place.node_id or needs.node_id} - {""}
    if job.colocate and needs.deployed:
        pages = session.pages(ALLOC_LIST, job=job.id, namespace=job.namespace)
        home |= {alloc.node_id for page in pages for alloc in page.allocations if not alloc.terminal}
    return [session.call(NODE_GET, id=id_).node for id_ in home] or Nodes(session, job).all


def provide_images(
    session: Session, job: Job, needs: Needs, *, always: bool = False, is_local: bool = False
) -> dict[str, bool]:
    """For a cluster that cannot pin yet: build what is due, and push it if a node has another engine. Raises: Conflict.

    Returns the images that have changed, and whether each was pushed.
    `is_local`: the job will start on the node with the user's engine.
    """
    nodes, changed = Nodes(session, job), {}
    for build in needs.builds:
        is_due = always or build.is_always
        try:
            docker("version")
        except Conflict as error:
            if is_due or not build.tries_pull:
                raise Conflict(f"the image {build.image} cannot be built: {error.message}") from None
            session.console.warn(
                f"the image {build.image} is not built, so the nodes pull it: {error.message}"
            )
            continue
        if not is_due and build.tries_pull and _digests(build.image) is None:
            with suppress(Conflict), session.console.patience(clean(f"the image {build.image}")):
                docker("pull", "--", build.image, timeout_s=TRANSFER_S)
        digests = None if is_due else _digests(build.image)
        # Docker's newer image store gives a digest to built images, too
        is_published = bool(digests) and build.tries_pull
        is_there = digests is not None and any(
            each.config.get("image") == build.image for each in needs.deployed.values()
        )
        must_push = not is_published and _must_push(
            session, nodes, build.image, is_local=is_local or is_there
        )
        before = docker("images", "--quiet", "--", build.image)
        if digests is None:
            _run(session, build, build.command([build.tag], ",".join(build.platforms)))
        if must_push:
            _run(session, build, ["push", "--", build.image])
        if (must_push and not (build.is_always or always)) or docker(
            "images", "--quiet", "--", build.image
        ) != before:
            changed[build.image] = must_push
    return changed


def _digests(image: str) -> list[str] | None:
    """Where the image is in registries; None if the engine lacks it."""
    with suppress(Conflict):
        return list(inspect("image", image)[0].get("RepoDigests") or ())
    return None


def _must_push(session: Session, nodes: Nodes, image: str, *, is_local: bool) -> bool:
    try:
        if registry_of(image):
            return nodes.all != nodes.local
        others = [] if is_local else nodes.without_image()
    except PermissionDenied:
        if not registry_of(image):
            session.console.warn(
                f"only nodes with your engine have the image {image}; this token may not list nodes"
            )
        return bool(registry_of(image))
    if others:
        here = (
            f", or keep the project here with `x-encamp: {{node: {nodes.local[0].name}}}`"
            if nodes.local
            else ""
        )
        raise Conflict(
            f"node {others[0]} uses a different Docker engine from yours, so it cannot get the image {image}. Name a "
            f"registry to push it to, as in `image: registry.example/{image}`, or upgrade all agents so that it can "
            f"be uploaded{here}"
        )
    return False


def _run(session: Session, build: Build, words: list[str]) -> None:
    verb = words[0]
    session.console.progress([clean(f"==> {verb.title()}ing the image {build.image}")])
    if not run_visibly(words, stdin=build.inline, environment=build.environment):
        raise Conflict(f"`docker {verb}` failed for the image {build.image}; the job was not submitted")


def warn_of_docker_volumes(session: Session, needs: Needs) -> None:
    """Say so if a volume that the cluster lacks has data in the user's engine."""
    missing = {
        name: source
        for name, source in needs.sources.items()
        if name not in needs.existing and "/" not in source
    }
    with suppress(Conflict):
        present = docker("volume", "ls", "--quiet", timeout_s=5).split() if missing else []
        for name, source in missing.items():
            if source in present:
                session.console.warn(
                    f'the volume "{name}" does not get the data of your Docker volume "{source}"; '
                    "`encamp job run -adopt` copies it. Once the job has started, first stop it and delete that volume"
                )


def require_not_in_compose(session: Session, job: Job, needs: Needs) -> None:
    """Two copies of a project on one machine would share its host paths and ports. Raises: Conflict."""
    running = []
    with suppress(Conflict, PermissionDenied):
        wanted = f"--filter=label=com.docker.compose.project={job.id}"
        found = (
            []
            if needs.deployed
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

"""Asks a cluster for the facts that the conversion of a Compose project needs."""

from contextlib import suppress
from functools import cache, partial

from daemon.api.acl import ACL_CHECK
from daemon.api.autopilot import FEATURES
from daemon.api.env import ENV_LIST
from daemon.api.jobs import JOB_GET, JOB_PLAN
from daemon.api.node_list import NODE_LIST
from daemon.api.volumes import VOLUME_LIST
from daemon.cli.compose.mount_data import is_vacant, node_with
from daemon.cli.compose.own_node import find_own_node
from daemon.cli.connection.session import Session
from daemon.compose.facts import ClusterFacts, Registered, StoredValues
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied, Unavailable
from daemon.model.job import COMPOSE_META, Job, Task, TaskGroup
from daemon.model.releases.projects import ENCRYPTED
from daemon.model.resources import Network


def cluster_facts(session: Session, namespace: str, name: str) -> ClusterFacts:
    """`name`: that of the project."""
    with session.reading():
        session.begin(JOB_GET, id=name, namespace=namespace, allow_stale=False)
        session.begin_page(VOLUME_LIST, namespace=namespace, allow_stale=False)
        session.begin(FEATURES)
        return _facts(session, namespace, name)


def _facts(session: Session, namespace: str, name: str) -> ClusterFacts:
    job, is_hidden = None, False
    try:
        job = session.call(JOB_GET, id=name, namespace=namespace, allow_stale=False).job
    except (NotFound, PermissionDenied) as error:
        if is_hidden := isinstance(error, PermissionDenied):
            with suppress(PermissionDenied, InvalidInput):
                job, is_hidden = _outline(session, namespace, name), False
    try:
        records = session.volumes(namespace=namespace, allow_stale=False)
        volumes = {each.name for each in records}
    except NotFound, InvalidInput, PermissionDenied:
        # the namespace may not exist yet
        records = []
        volumes = {
            each.source for group in (job.task_groups if job else ()) for each in group.volumes.values()
        }
    features = session.call(FEATURES)
    return ClusterFacts(
        job=job,
        is_hidden=is_hidden,
        feature_level=features.feature_level,
        common_level=features.common_level,
        has_private_ports=features.has_private_ports,
        guards_ports=features.guards_ports,
        has_public_nodes=features.has_public_nodes,
        volumes=frozenset(volumes),
        registered={
            each.copy_of or each.name: Registered(
                each.node_id, each.host_path, bool(each.copy_of), each.backup is not None
            )
            for each in sorted(records, key=lambda each: not each.copy_of)
            if not each.plugin_id
        },
        mounted_at={each.name: each.mounted_at for each in records if not each.copy_of},
        owners={each.name: each.owner for each in records if not each.copy_of},
        backups={each.name: each.backup for each in records if each.backup and not each.copy_of},
        find_own_node=partial(find_own_node, session),
        find_job=partial(_other_job, session, namespace),
        find_node=partial(node_with, session, namespace),
        is_vacant=partial(is_vacant, session, records),
        running_nodes=cache(partial(_running_nodes, session, namespace, name)),
        stored_values=cache(partial(_stored_values, session, namespace, name)),
        may_register=partial(_may_register, session, namespace),
    )


def _other_job(session: Session, namespace: str, name: str) -> Job | None:
    with suppress(NotFound, PermissionDenied):
        return session.call(JOB_GET, id=name, namespace=namespace, allow_stale=False).job
    return None


def _stored_values(session: Session, namespace: str, name: str) -> StoredValues | None:
    try:
        answer = session.call(ENV_LIST, job_id=name, namespace=namespace, allow_stale=False)
    except PermissionDenied:
        return None
    except NotFound:
        return StoredValues()
    has_any = bool(answer.entries or answer.variables or answer.env_files)
    return StoredValues(frozenset(answer.variables), frozenset(answer.env_files), has_any)


def _may_register(session: Session, namespace: str) -> bool:
    with suppress(PermissionDenied, Unavailable):
        answer = session.call(ACL_CHECK, operation="host-volume-register", namespace=namespace or "default")
        return all(verdict.allowed for verdict in answer.verdicts)
    return False


def _running_nodes(session: Session, namespace: str, name: str) -> frozenset[str]:
    """If it does not run, the node on which it must run, because the cluster has no other."""
    with suppress(NotFound, InvalidInput, PermissionDenied):
        allocs = session.allocations(job=name, namespace=namespace)
        if node_ids := {alloc.node_id for alloc in allocs if not alloc.terminal}:
            return frozenset(node_ids)
    with suppress(PermissionDenied):
        nodes = session.call(NODE_LIST, per_page=2).nodes
        if len(nodes) == 1:
            return frozenset({nodes[0].id})
    return frozenset()


def _outline(session: Session, namespace: str, name: str) -> Job | None:
    """The job with nothing but the mark of a project, for a token that may submit jobs and not read them."""
    task = Task(name="a", driver="docker", config={"image": "a"})
    group = TaskGroup(name="a", count=0, tasks=(task,), networks=(Network(mode="bridge"),))
    meta = {COMPOSE_META: ENCRYPTED}
    probe = Job(
        id=name, name=name, namespace=namespace or "default", node_pool="", task_groups=(group,), meta=meta
    )
    found = session.call(JOB_PLAN, job=probe, only_diff=True, namespace=namespace)
    if not found.job_modify_index:
        return None
    fields = found.diff.fields if found.diff is not None else ()
    mark = next((each.old for each in fields if each.name == f"Meta[{COMPOSE_META}]"), ENCRYPTED)
    return Job(id=name, meta={COMPOSE_META: mark} if mark else {})

"""The rules of the bootstrap: what a server without a cluster does next, from what the others report. Pure.

Theory: a cluster is founded only once. So every server in `retry_join` and in the pool must answer, none of them may
belong to a cluster, and there must be as many as expected. The server with the smallest id founds the cluster, after
the others have promised to follow no other server. If there is a cluster already, the server joins it, even if that
cluster has no leader at the moment. So one configuration never leads to two clusters.
"""

from collections.abc import Mapping
from typing import NamedTuple

from daemon.api.cluster import ServerStatusResponse


class Wait(NamedTuple):
    """Nothing can be done yet; `reason` is for people."""

    reason: str


class Found(NamedTuple):
    """Found a cluster with these others, by address, once they have promised."""

    others: dict[str, ServerStatusResponse]


class Begin(NamedTuple):
    """Become one of the first members of the cluster that another server has founded."""

    cluster_id: str
    beginning: bytes


class Join(NamedTuple):
    """Become a member of an existing cluster."""

    cluster_id: str


def next_step(
    me: ServerStatusResponse, answers: Mapping[str, ServerStatusResponse | None]
) -> Wait | Found | Begin | Join:
    """Choose the next step. `answers`: by address; None: no answer."""
    others = {
        address: answer
        for address, answer in answers.items()
        if answer is not None and answer.server.id != me.server.id
    }
    for answer in others.values():
        if why := answer.server.age_refusal:
            return Wait(why)
        if answer.region != me.region:
            return Wait(
                f"server {answer.server.name} is in region {answer.region!r}, but this server is in "
                f"{me.region!r}: retry_join names servers of the same region, and retry_join_wan those of others"
            )
    clusters = {answer.cluster_id: answer for answer in others.values() if answer.cluster_id}
    if len(clusters) > 1:
        return Wait(
            f"the servers to join belong to {len(clusters)} clusters: "
            + ", ".join(f"{answer.server.name} of {id_}" for id_, answer in sorted(clusters.items()))
        )
    if clusters:
        ((cluster_id, answer),) = clusters.items()
        for founder in others.values():
            if founder.beginning and me.server.id in founder.founders:
                return Begin(cluster_id, founder.beginning)
        return (
            Join(cluster_id) if me.server.id not in answer.founders else Wait("its founder does not respond")
        )
    return _without_a_cluster(me, answers, others)


def _without_a_cluster(
    me: ServerStatusResponse,
    answers: Mapping[str, ServerStatusResponse | None],
    others: dict[str, ServerStatusResponse],
) -> Wait | Found:
    if not me.bootstrap_expect:
        return Wait("none of the servers to join belongs to a cluster, and bootstrap_expect is not set here")
    silent = sorted(address for address, answer in answers.items() if answer is None)
    if silent:
        return Wait(f"no response from {', '.join(silent)}; a cluster is founded when all servers respond")
    distinct = {answer.server.id: address for address, answer in sorted(others.items())}
    others = {address: others[address] for address in sorted(distinct.values())}
    if len(others) + 1 < me.bootstrap_expect:
        return Wait(
            f"{len(others) + 1} of {me.bootstrap_expect} servers were found; check that retry_join lists the others"
        )
    for answer in others.values():
        if answer.bootstrap_expect != me.bootstrap_expect:
            return Wait(
                f"bootstrap_expect is {me.bootstrap_expect} here and {answer.bootstrap_expect} at "
                f"{answer.server.name}: it must be the same on all"
            )
    first = min(answer.server.id for answer in others.values()) if others else ""
    if first and first < me.server.id:
        return Wait(f"server {first} founds the cluster")
    return Found(others)

"""MemberInfo: what servers tell each other by gossip, and which of them may share a pool. Pure.

Theory: the tags of a member say how other servers reach it. They grant nothing, because every connection to such an
address proves the cluster key by itself. The pool of a region is bound to the region's name, and not to the cluster,
because a server that joins knows no cluster yet. So two clusters could meet in one pool. Their servers refuse each
other. In the pool of all regions, only clusters whose regions have the same name refuse each other.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from daemon.model.server import ServerHealth, ServerRecord
from gossip import Member, Status

#: all tags together have at most 512 bytes.
_NAME_BYTES_MAX = 80
#: a server whose log cannot be written any more.
_FAULTY = "faulty"
#: a server that leads its region. This is for people; no decision depends on it.
_LEADER = "leader"


class MemberInfo(NamedTuple):
    """One server, as the pool knows it."""

    record: ServerRecord
    #: "": it does not belong to a cluster yet.
    cluster_id: str
    status: Status
    #: its log cannot be written, so that it takes no part in the consensus.
    is_faulty: bool
    region: str
    is_leader: bool = False
    boot_id: str = ""

    @property
    def is_here(self) -> bool:
        """True while it answers. A suspect may still refute the suspicion."""
        return self.status in (Status.ALIVE, Status.SUSPECT)


def tags_of(
    record: ServerRecord,
    cluster_id: str,
    region: str = "",
    *,
    is_faulty: bool = False,
    is_leader: bool = False,
    boot_id: str = "",
) -> dict[str, str]:
    """What a server tells the others about itself."""
    tags = {
        "role": "encamp",
        "region": region,
        "name": _cut(record.name),
        "dc": _cut(record.datacenter),
        "rpc_addr": record.rpc_address,
        "raft_addr": record.raft_address,
        "build": record.version,
        "level": str(record.feature_level),
        "cluster": cluster_id,
        "boot": boot_id,
        _FAULTY: "1" if is_faulty else "",
        _LEADER: "1" if is_leader else "",
    }
    return {key: value for key, value in tags.items() if value}


def _cut(name: str) -> str:
    return name.encode()[:_NAME_BYTES_MAX].decode(errors="ignore")


def info_of(member: Member) -> MemberInfo:
    """What a member says about itself. A member is named by the server's id."""
    tags: Mapping[str, str] = member.tags
    level = tags.get("level", "")
    record = ServerRecord(
        id=member.name,
        name=tags.get("name", ""),
        datacenter=tags.get("dc", ""),
        rpc_address=tags.get("rpc_addr", ""),
        raft_address=tags.get("raft_addr", ""),
        version=tags.get("build", ""),
        feature_level=int(level) if level.isascii() and level.isdigit() else 1,
    )
    return MemberInfo(
        record,
        tags.get("cluster", ""),
        member.status,
        _FAULTY in tags,
        tags.get("region", ""),
        _LEADER in tags,
        tags.get("boot", ""),
    )


def health_of(info: MemberInfo) -> ServerHealth:
    """A member for display. Gossip does not say which servers of another region vote, or how far their logs are."""
    record, status = info.record, info.status
    words = {Status.FAILED: "failed", Status.LEFT: "left"}
    return ServerHealth(
        id=record.id,
        name=record.name,
        datacenter=record.datacenter,
        address=record.rpc_address,
        raft_address=record.raft_address,
        version=record.version,
        status=words.get(status, "alive"),
        leader=info.is_leader and info.is_here,
        healthy=info.is_here and not info.is_faulty,
        region=info.region,
        gossip=status.value,
    )


def same_name(newcomer: ServerRecord, there: Iterable[ServerRecord]) -> str | None:
    """A warning when one of the servers that are there has the name of a new one; None when none has.

    Both may stay, because servers are told apart by their ids. One at the same address is the newcomer's predecessor,
    whose end is not known yet.
    """
    for other in there:
        if (
            other.name == newcomer.name
            and other.id != newcomer.id
            and other.rpc_address != newcomer.rpc_address
        ):
            return (
                f"two servers are named {other.name!r}: {other.id} at {other.rpc_address} and {newcomer.id} at "
                f"{newcomer.rpc_address}. Commands need the id of the one that is meant; change `name` in the "
                "configuration of one, and restart it"
            )
    return None


def objection(cluster_id: str, other: Member) -> str | None:
    """Why a server of this cluster does not accept the other one in its pool; None when it does."""
    theirs = other.tags.get("cluster", "")
    if not cluster_id or not theirs or theirs == cluster_id:
        return None
    name = other.tags.get("name", "")
    return (
        f"server {other.name} ({name}) belongs to cluster {theirs}, but this server to {cluster_id}: remove it "
        "from retry_join, or, to move it here, stop it, move its data_dir away, and start it again"
    )


def objection_across(cluster_id: str, region: str, other: Member) -> str | None:
    """Like `objection`, for the pool of all regions."""
    theirs = other.tags.get("cluster", "")
    if region != other.tags.get("region", "") or objection(cluster_id, other) is None:
        return None
    return (
        f"server {other.name} ({other.tags.get('name', '')}) belongs to another cluster ({theirs}), whose "
        f"region is named {region!r}, too: change `region` in the configuration of one cluster's agents, and "
        "restart them one by one"
    )

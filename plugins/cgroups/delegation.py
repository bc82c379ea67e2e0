"""The cgroup v2 subtree that systemd delegates to an agent without root.

Theory: a group that contains processes cannot enable controllers for its children, so the agent lives in a child named
`agent`, next to the parent of its tasks. In a service, systemd puts it there (`DelegateSubgroup=agent`). The agent must
not move by itself there: systemd would start the next agent in the unit's own group, which the kernel then refuses. A
scope is never started again, so there the agent moves itself, provided that the scope is its own and not a terminal's.
"""

import os

lazy import psutil

AGENT_GROUP = "agent"


def group_of(pid: int | str) -> str:
    """Return a process's cgroup v2, relative to the mount; "" for the root, or when it is unknown."""
    try:
        with open(f"/proc/{pid}/cgroup", encoding="utf-8") as file:
            return next((line[3:].strip("/\n") for line in file if line.startswith("0::")), "")
    except OSError:
        return ""


def _is_ours(root: str, group: str) -> bool:
    path = os.path.join(root, group)
    return all(os.access(f"{path}/{name}", os.W_OK) for name in (".", "cgroup.procs"))


def own_subtree(root: str) -> str:
    """Return the delegated group, relative to the mount; "" when there is none, or when root needs none.

    `root`: where cgroup v2 is mounted; "" on a machine with v1.
    """
    if not root or _is_ours(root, ""):
        return ""
    subtree, name = os.path.split(group_of("self"))
    return subtree if name == AGENT_GROUP and _is_ours(root, subtree) else ""


def claim_scope(root: str, supervisor: int) -> None:
    """Move this process and its children into the child `agent` of their scope, if the scope contains nothing else.

    `supervisor`: pid of a supervisor that may be running already; 0: none.
    """
    scope = group_of("self")
    if not root or _is_ours(root, "") or not scope.endswith(".scope"):
        return
    # the supervisor moves new tasks out of its own group, which needs write access to the common ancestor
    if not _is_ours(root, os.path.commonpath([scope, group_of(supervisor) or scope])):
        return
    path = os.path.join(root, scope)
    try:
        with open(f"{path}/cgroup.procs", encoding="ascii") as file:
            members = set(map(int, file.read().split()))
        if members - {os.getpid(), *(child.pid for child in psutil.Process().children(recursive=True))}:
            return
        os.makedirs(f"{path}/{AGENT_GROUP}", exist_ok=True)
        # this process last: after a failure, `own_subtree` must not find a scope that still has members
        for pid in sorted(members, key=lambda pid: pid == os.getpid()):
            with open(f"{path}/{AGENT_GROUP}/cgroup.procs", "w", encoding="ascii") as file:
                file.write(str(pid))
    except OSError:
        return  # tasks run without cgroups, and the drivers say so

"""The alerts that a step can explain, by the ids of docs/manual/alerts.md. Pure."""

from tests.chaos.timeline import QUIET_JOB, Explained

#: a machine is examined once a minute, the notifier's `after` is another, and messages are 30 s apart.
MACHINE_LAG_S = 150
#: a job has 90 s to recover, and its alert is sent again two minutes after it has become a warning.
JOB_LAG_S = 210
#: no later request may show that a quiet route works again. An alert without fresh evidence ends within this time.
QUIET_LAG_S = 300

#: what the leader can say about a machine that it does not hear.
_SILENT = ("down/*", "flapping", "restarting", "agent", "ingress")
_ROUTE_FAILURES = ("unavailable", "errors", "hanging", "unreachable")

QUORUM = (Explained("cluster/quorum", MACHINE_LAG_S),)
VOLUMES = (Explained("cluster/volume/*", MACHINE_LAG_S),)


def of_node(machine: str, *kinds: str) -> tuple[Explained, ...]:
    return tuple(Explained(f"node/{machine}/{kind}", MACHINE_LAG_S) for kind in kinds)


def of_silent(*machines: str) -> tuple[Explained, ...]:
    """These machines are not heard, as nodes or as servers."""
    # this alert has the name of the server that cannot connect, which may be any
    explained = [Explained("cluster/ports/*", MACHINE_LAG_S), *VOLUMES]
    for machine in machines:
        explained += of_node(machine, *_SILENT)
        explained.append(Explained(f"cluster/server/{machine}*", MACHINE_LAG_S))
    return tuple(explained)


def of_full_disk(machine: str) -> tuple[Explained, ...]:
    """An agent that cannot write may also fail as a node and as a server."""
    snapshots = Explained(f"cluster/snapshot/{machine}*", MACHINE_LAG_S)
    return (*of_node(machine, "disk", "driver"), snapshots, *of_silent(machine), *QUORUM)


def of_outage(job: str) -> tuple[Explained, ...]:
    """The job lacks instances, or its requests fail."""
    patterns = [f"job/default/{job}", f"job/default/{job}/waiting", "launch/*"]
    patterns += [f"route/*/{kind}" for kind in _ROUTE_FAILURES]
    lag_s = QUIET_LAG_S if job == QUIET_JOB else JOB_LAG_S
    explained = [Explained(pattern, lag_s, job) for pattern in patterns]
    if job == "db":
        # the orders pass through the shop's route
        explained.append(Explained("route/*/errors", JOB_LAG_S, "shop"))
    return tuple(explained)


def of_jobs(*jobs: str) -> tuple[Explained, ...]:
    """These jobs are harmed."""
    explained = [alert for job in jobs for alert in of_outage(job)]
    if "db" in jobs:
        # the errors of a route count for the health of its job
        explained.append(Explained("job/default/shop", JOB_LAG_S, "shop"))
    return tuple(explained)


def of_failed_work(*jobs: str) -> tuple[Explained, ...]:
    """An operation on these jobs does not succeed."""
    explained = [Explained("deployment/*", JOB_LAG_S, job) for job in jobs]
    if "db" in jobs:
        explained.append(Explained("cluster/backup/*", JOB_LAG_S))
    if {"db", "notes", "ledger"} & {*jobs}:
        explained += VOLUMES
    return (*explained, *of_jobs(*jobs))

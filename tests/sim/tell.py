"""What an entry has changed, in lines that a person can follow. Part of the story, not of the digest."""


def tell(changes):
    """One line per changed thing."""
    for old, new in changes.nodes:
        if new is None:
            yield f"node {old.name} is forgotten"
        elif old is None or (old.status, old.scheduling_eligibility) != (
            new.status,
            new.scheduling_eligibility,
        ):
            yield f"node {new.name} is {new.status}, {new.scheduling_eligibility}"
    for old, new in changes.jobs:
        if new is None:
            yield f"job {old.id} is forgotten"
        elif old is None or (old.version, old.stop, old.status) != (new.version, new.stop, new.status):
            yield f"job {new.id} version {new.version}{' stopped' * new.stop} is {new.status}, {_counts(new)}"
    for old, new in changes.evals:
        if new is None:
            yield f"evaluation {old.id[:8]} of {old.job_id} is forgotten"
        elif old is None or old.status != new.status:
            lacking = (
                f", lacks {dict(new.queued_allocations)}" if any(new.queued_allocations.values()) else ""
            )
            yield f"evaluation {new.id[:8]} of {new.job_id} ({new.triggered_by}) is {new.status}{lacking}"
    for old, new in changes.deployments:
        if new is not None and (old is None or old.status != new.status):
            yield f"deployment {new.id[:8]} of {new.job_id} is {new.status}: {new.status_description}"
    for block in changes.blocks:
        for row in range(block.count):
            yield _alloc(block.row(row), "new")
    for old, new in changes.allocs:
        if new is None:
            yield _alloc(old, "forgotten")
        elif old is None:
            yield _alloc(new, "new")
        elif (old.desired_status, old.client_status, _health(old)) != (
            new.desired_status,
            new.client_status,
            _health(new),
        ):
            yield _alloc(new, "changed")


def _counts(job):
    return ", ".join(f"{group.count} {group.name}" for group in job.task_groups)


def _health(alloc):
    return alloc.deployment_status.healthy if alloc.deployment_status is not None else None


def _alloc(alloc, what):
    health = {True: ", healthy", False: ", unhealthy", None: ""}[_health(alloc)]
    canary = " canary" * bool(alloc.deployment_status and alloc.deployment_status.canary)
    return (
        f"allocation {alloc.id[:8]} {alloc.name}{canary} v{alloc.job_version} on {alloc.node_name} {what}: "
        f"{alloc.desired_status}/{alloc.client_status}{health} {alloc.desired_description}"
    )

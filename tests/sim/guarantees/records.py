"""All that the checkers of the guarantees read from the servers' state: orders, roles and labels.

A process does not know whether it is a canary, and a revert or the autoscaler changes a count without a user. Labels
only tell known failures apart, and never decide whether something is a violation.
"""


class Records:
    """Reads the most advanced state that any server has had."""

    def __init__(self, world):
        self._world = world
        self._allocs = {}
        self._cached_index = 0

    @property
    def _state(self):
        return self._world.checkers.newest_state

    def _alloc(self, task):
        """Cached until the next entry, because the state unpacks an allocation for each read."""
        if self._cached_index != self._state.log_index:
            self._cached_index = self._state.log_index
            self._allocs.clear()
        alloc_id = task.config.alloc_id
        if alloc_id not in self._allocs:
            self._allocs[alloc_id] = self._state.alloc(alloc_id)
        return self._allocs[alloc_id]

    def group(self, job_id):
        """The specification of the job's only group; None if the job should not run."""
        if self._state is None:
            return None
        job = self._state.job("default", job_id)
        if job is None or job.stop:
            return None
        return job.task_groups[0]

    def successful_deployment(self, job_id):
        """The id of the job's latest deployment, if it has succeeded."""
        deployment = self._state.latest_deployment("default", job_id) if self._state else None
        return deployment.id if deployment and deployment.status == "successful" else None

    def deployment_of(self, task):
        alloc = self._alloc(task)
        return alloc and alloc.deployment_id

    def is_canary(self, task):
        alloc = self._alloc(task)
        return bool(alloc and alloc.deployment_status and alloc.deployment_status.canary)

    def is_dismissed(self, task):
        """Whether the task's allocation was replaced, or stopped for another reason than a silent node."""
        alloc = self._alloc(task)
        if alloc is None or alloc.next_allocation:
            return True
        if alloc.client_status == "lost":
            # a deployment may have filled its place without naming it as the predecessor
            others = self._state.allocs_by_job(alloc.namespace, alloc.job_id)
            newer = (each for each in others if each.create_index > alloc.create_index and not each.is_canary)
            return alloc.desired_transition.by_user or any(
                each.name == alloc.name and not each.terminal for each in newer
            )
        return alloc.desired_status != "run"

    def is_lost_for_good(self, task):
        """Whether it was lost with its node, and a lower count or a drain of that node, which is back, ends it."""
        alloc = self._alloc(task)
        group = self.group(task.config.job_id)
        if alloc is None or group is None or alloc.client_status != "lost":
            return False
        node = self._state.node(alloc.node_id)
        drain = node.last_drain if node is not None and not node.is_absent else None
        was_drained = drain is not None and drain.updated_at_ns >= alloc.away_since_ns
        return alloc.index >= group.count or was_drained

    def is_stopping_by_grant(self, task):
        """Whether the servers have allowed a restart or a pause, and the node has begun it."""
        alloc = self._alloc(task)
        is_granted = alloc is not None and alloc.id in self._state.grants((alloc.namespace, alloc.job_id))
        return is_granted and self.is_withdrawn(task)

    def is_wanted(self, task):
        alloc = self._alloc(task)
        return alloc is not None and alloc.desired_status == "run" and not alloc.next_allocation

    def is_known_to_have_run(self, task):
        """Only then does a server without a leader hand out its variables."""
        return self._alloc(task).began

    def is_withdrawn(self, task):
        """A label: the node has deregistered the task's services, as it does before a restart."""
        return not self._state.services.of_alloc(task.config.alloc_id)

    def is_ready(self, node):
        """A label: the servers have not noticed anything wrong with the node."""
        record = self._state.node(node.identity.node_id)
        return record is not None and not record.is_absent

    def stop_reason(self, task):
        """A label: the feature that stops the task."""
        alloc = self._alloc(task)
        group = self.group(task.config.job_id)
        if alloc is None or group is None:
            return "job-stop"
        if alloc.desired_status == "run":
            return "restart"
        if "of a volume" in alloc.desired_description:
            return "volume"
        if alloc.desired_transition.to_node or "rebalanc" in alloc.desired_description:
            return "rebalance"
        if alloc.desired_transition.migrate:
            return "drain"
        if alloc.index >= group.count:
            return "scale"
        return "deployment"

"""The table of commands: path, location of the code, one line of help. Data only.

Theory: help, completion and aliases use only this table. Therefore `encamp --help` imports no command, and a command
imports no other command.
"""

from __future__ import annotations

from typing import NamedTuple


class Entry(NamedTuple):
    """A command (`target` is module:name under daemon.cli.commands) or a group (no target)."""

    path: str
    target: str
    help: str

    @property
    def name(self) -> str:
        """The last word of the path."""
        return self.path.rpartition(" ")[2]


TABLE: tuple[Entry, ...] = (
    Entry("agent", "agent:agent", "Run the agent as a server, a node, or both."),
    Entry("job", "", "Submit and manage jobs."),
    Entry("job init", "job_init:init", "Write an example job file."),
    Entry("job validate", "job_validate:validate", "Check a job file. Needs no agent."),
    Entry("job plan", "job_plan:plan", "Show what `job run` would change."),
    Entry("job run", "job_run:run", "Submit a job file and follow it until it is healthy."),
    Entry("job status", "job_status:status", "List jobs, or show one job."),
    Entry("job why", "job_why:why", "Explain why a job is not running."),
    Entry("job logs", "job_logs:logs", "Show the output of all tasks of a job."),
    Entry("job allocs", "job_allocs:allocs", "List the allocations of a job."),
    Entry("job stop", "job_stop:stop", "Stop a job and wait until it has stopped."),
    Entry("job start", "job_versions:start", "Start a stopped job again, unchanged."),
    Entry("job restart", "job_restart:restart", "Restart the allocations of a job in batches."),
    Entry("job inspect", "job_inspect:inspect", "Print a job as JSON or as source text."),
    Entry("job history", "job_inspect:history", "List the versions of a job."),
    Entry("job deployments", "job_versions:deployments", "List the deployments of a job."),
    Entry("job promote", "job_versions:promote", "Promote the canaries of a job."),
    Entry("job revert", "job_versions:revert", "Restore an earlier version of a job."),
    Entry("job tag", "", "Tag versions of jobs."),
    Entry("job tag apply", "job_versions:tag_apply", "Tag a version of a job, and keep it."),
    Entry("job tag unset", "job_versions:tag_unset", "Remove a tag from a version."),
    Entry("job dispatch", "job_dispatch:dispatch", "Launch a parameterized job."),
    Entry("job scale", "job_scale:scale", "Change the count of a group."),
    Entry("job scaling-events", "job_scale:events", "List the latest changes of a job's counts."),
    Entry("job periodic", "", "Manage periodic jobs."),
    Entry("job periodic force", "job_dispatch:force", "Launch a periodic job now."),
    Entry("job action", "job_action:action", "Run an action that the job file defines."),
    Entry("job eval", "job_eval:evaluate", "Create a new evaluation of a job."),
    Entry("alloc", "", "Inspect and control allocations."),
    Entry("alloc status", "alloc_status:status", "Show an allocation with its tasks and their events."),
    Entry("alloc logs", "alloc_logs:logs", "Show the output of a task."),
    Entry("alloc exec", "alloc_exec:exec_", "Run a command in a running task."),
    Entry("alloc fs", "alloc_fs:fs", "List or print the files of an allocation."),
    Entry("alloc stop", "alloc_act:stop", "Stop an allocation and place a replacement."),
    Entry("alloc restart", "alloc_act:restart", "Restart the tasks of an allocation in place."),
    Entry("alloc signal", "alloc_act:signal", "Send a signal to the tasks of an allocation."),
    Entry("alloc checks", "alloc_checks:checks", "Show the checks of an allocation's services."),
    Entry("var", "", "Manage variables: settings and secrets for jobs."),
    Entry("var put", "var:put", "Write a variable."),
    Entry("var get", "var:get", "Show a variable with its values."),
    Entry("var list", "var:list_", "List variables."),
    Entry("var purge", "var:purge", "Remove a variable."),
    Entry("var init", "var:init", "Write an example of a variable to a file."),
    Entry("var lock", "var_lock:lock", "Run a command while holding the lock on a variable."),
    Entry("service", "", "Find services and their instances."),
    Entry("service list", "services:list_", "List the services."),
    Entry("service info", "services:info", "Show where the instances of a service can be reached."),
    Entry("service delete", "services:delete", "Deregister a stale service instance."),
    Entry("volume", "", "Manage host volumes: directories that outlive allocations."),
    Entry("volume create", "volumes:create", "Create or update a host volume."),
    Entry("volume register", "volumes:register", "Register an existing directory as a host volume."),
    Entry("volume list", "volumes:list_", "List the dynamic host volumes."),
    Entry("volume status", "volumes:status", "List the volumes, or show one with its allocations."),
    Entry("volume delete", "volumes:delete", "Remove a volume with its data."),
    Entry("node", "", "Inspect and manage the nodes that run tasks."),
    Entry("node status", "node_status:status", "List nodes, or show one node."),
    Entry(
        "node eligibility",
        "node_eligibility:eligibility",
        "Set whether a node is eligible for new allocations.",
    ),
    Entry("node drain", "node_drain:drain", "Migrate all allocations off a node."),
    Entry("node leave", "node_leave:leave", "Drain this machine's node before a shutdown."),
    Entry("deployment", "", "Inspect and control deployments, the rolling updates of jobs."),
    Entry("deployment list", "deployments:list_", "List deployments."),
    Entry("deployment status", "deployments:status", "Show or follow a deployment."),
    Entry("deployment promote", "deployments:promote", "Promote the canaries of a deployment."),
    Entry("deployment pause", "deployments:pause", "Pause a deployment."),
    Entry("deployment resume", "deployments:resume", "Resume a paused deployment."),
    Entry("deployment fail", "deployments:fail", "Mark a deployment as failed."),
    Entry("eval", "", "Inspect evaluations, the requests to bring a job to its desired state."),
    Entry("eval list", "eval_status:list_", "List evaluations."),
    Entry("eval status", "eval_status:status", "Show an evaluation and what it could not place."),
    Entry(
        "simulate",
        "simulate:simulate",
        "Simulate the placement of jobs, on a fleet file or the live cluster.",
    ),
    Entry("tui", "tui:tui", "Open the terminal UI to watch and manage the cluster."),
    Entry("plugin", "", "Write, install and examine plugins."),
    Entry("plugin list", "plugin:list_", "List the installed plugins."),
    Entry("plugin doctor", "plugin:doctor", "Examine plugins on this machine."),
    Entry("plugin new", "plugin:new", "Write a package with a task driver."),
    Entry("region", "", "Inspect the regions."),
    Entry("region list", "region_list:list_", "List the regions."),
    Entry("server", "", "Inspect the servers."),
    Entry("server members", "server_members:members", "List the servers, and show which one is the leader."),
    Entry("server join", "server_join:join", "Join this server to other servers."),
    Entry("server force-leave", "server_join:force_leave", "Force a failed server to leave the cluster."),
    Entry("operator", "", "Manage the cluster and its settings."),
    Entry("operator keygen", "keygen:keygen", "Create the keys of a cluster."),
    Entry("operator keys", "", "Manage the keys that the servers accept."),
    Entry("operator keys list", "operator_keys:list_", "List the keys of nodes and operators."),
    Entry("operator keys revoke", "operator_keys:revoke", "Revoke a key and close its connections."),
    Entry("operator keys create", "operator_keys:create", "Create a key file for another operator."),
    Entry("operator keys accept", "operator_keys:accept", "Accept a key that another region has created."),
    Entry("operator raft", "", "Manage the Raft peers."),
    Entry(
        "operator raft list-peers",
        "operator_raft:list_peers",
        "List the Raft peers.",
    ),
    Entry("operator raft remove-peer", "operator_raft:remove_peer", "Remove a server permanently."),
    Entry(
        "operator raft transfer-leadership",
        "operator_raft:transfer_leadership",
        "Make another server the leader.",
    ),
    Entry("operator autopilot", "", "Show and configure the autopilot, which manages the servers."),
    Entry("operator autopilot get-config", "operator_autopilot:get_config", "Show the autopilot's settings."),
    Entry(
        "operator autopilot set-config", "operator_autopilot:set_config", "Change the autopilot's settings."
    ),
    Entry("operator autopilot health", "operator_autopilot:health", "Show the health of the servers."),
    Entry("operator gossip", "", "Manage the gossip between servers."),
    Entry("operator gossip keyring", "", "Manage the keys of the gossip between servers."),
    Entry("operator gossip keyring generate", "gossip_keyring:generate", "Print a new key."),
    Entry("operator gossip keyring list", "gossip_keyring:list_", "List the keys of all servers."),
    Entry("operator gossip keyring install", "gossip_keyring:install", "Install a new key on all servers."),
    Entry("operator gossip keyring use", "gossip_keyring:use", "Make all servers encrypt with a key."),
    Entry("operator gossip keyring remove", "gossip_keyring:remove", "Remove an old key from all servers."),
    Entry("operator root", "", "Manage the keys that encrypt variables."),
    Entry("operator root keyring", "", "Manage the keys that encrypt variables."),
    Entry("operator root keyring list", "root_keyring:list_", "List the keys that encrypt variables."),
    Entry("operator root keyring rotate", "root_keyring:rotate", "Encrypt all variables with a new key."),
    Entry("operator root keyring remove", "root_keyring:remove", "Remove an old key."),
    Entry("operator snapshot", "", "Back up and restore the state of the cluster."),
    Entry("operator snapshot save", "operator_snapshot:save", "Save the state to a file."),
    Entry("operator snapshot restore", "operator_snapshot:restore", "Replace the state with a saved one."),
    Entry("operator snapshot inspect", "operator_snapshot:inspect", "Check a saved state. Needs no agent."),
    Entry("operator metrics", "operator_metrics:metrics", "Print the metrics of an agent."),
    Entry("operator debug", "operator_debug:debug", "Collect logs, metrics and settings in one file."),
    Entry("operator install-service", "install_service:install", "Install the agent as a systemd service."),
    Entry(
        "operator recover",
        "operator_recover:recover",
        "Recover with a single server when most servers are lost.",
    ),
    Entry("operator scheduler", "", "Manage the scheduler's settings."),
    Entry("operator scheduler get-config", "operator_scheduler:get_config", "Show the scheduler's settings."),
    Entry(
        "operator scheduler set-config", "operator_scheduler:set_config", "Change the scheduler's settings."
    ),
    Entry("monitor", "monitor:monitor", "Follow the log of an agent."),
    Entry("system", "", "Run maintenance for the whole cluster."),
    Entry("system gc", "system_gc:gc", "Delete ended jobs, evaluations and allocations now."),
    Entry("help", "help:help_", "Show a page of the manual, or the help of a command."),
    Entry("explain", "explain:explain", "Explain a key, variable, attribute or function."),
    Entry("version", "version:version", "Print the version."),
    Entry("completion", "completion:completion", "Print the completion script for a shell."),
)

ALIASES = {
    "init": "job init",
    "validate": "job validate",
    "plan": "job plan",
    "run": "job run",
    "status": "job status",
    "why": "job why",
    "stop": "job stop",
    "inspect": "job inspect",
    "history": "job history",
    "logs": "alloc logs",
    "exec": "alloc exec",
    "action": "job action",
    "fs": "alloc fs",
    "eval-status": "eval status",
    "node-status": "node status",
    "alloc-status": "alloc status",
}


def child(path: str) -> tuple[Entry, ...]:
    """The direct children of a group ("" is the top level)."""
    return tuple(entry for entry in TABLE if entry.path.rpartition(" ")[0] == path)

"""What a job of Nomad needs that `encamp migrate` does not copy. Pure."""

from collections.abc import Container, Iterator

from daemon.cli.cluster.allowances import docker_configs
from daemon.model.job import Job
from plugins.docker_driver.grants import host_paths, missing_settings
from plugins.docker_driver.settings import DockerSettings


def needs(job: Job, drivers: Container[str] | None) -> Iterator[str]:
    """A remark for each. `drivers`: those that work on a node of this cluster, if that is known."""
    for driver in sorted({task.driver for task in job.tasks}):
        if drivers is not None and driver not in drivers:
            yield f"no node has the driver {driver} enabled"
    sources = {volume.source for group in job.task_groups for volume in group.volumes.values()}
    if sources:
        yield f"needs the data of the volumes {', '.join(sorted(sources))}"
    configs = docker_configs(job.tasks)
    if paths := {path for config in configs for path in host_paths(config)}:
        yield f"mounts {', '.join(sorted(paths))} of its machine, which are not copied"
    if missing_settings(configs, DockerSettings()):
        yield "needs `encamp node allow`"

"""A Compose project, and its job as `encamp deploy` submits it.

Theory: the real converter writes the job, so its policies, deadlines, dependencies, checks and routes cannot drift from
those of users. Only what simulated machines lack is exchanged: the container engine, and networks of allocations.
"""

import hashlib
import json
from dataclasses import dataclass

from msgspec.structs import replace

from daemon.compose.project import Options
from daemon.compose.read import read_compose
from daemon.model.releases.pins import ImagePin
from daemon.model.resources import Network, Port
from tests.sim.tasks import VOLUMES_DIRECTORY

NAME = "shop"
HOST = "shop.example.com"
#: the directories of the volumes. Only one instance at a time may write below VOLUMES_DIRECTORY.
_DATA = VOLUMES_DIRECTORY + "data"
_UPLOADS = VOLUMES_DIRECTORY + "uploads"
_SHARED_UPLOADS = "/uploads"
_PORT = "http"
_FOR_EVER_S = 10**6


@dataclass(frozen=True)
class Program:
    """How the containers of a service behave."""

    pull_s: float = 0
    #: how long it needs before it responds.
    start_s: float = 2
    run_s: float = _FOR_EVER_S
    exit_code: int = 0
    #: how long it needs to exit after its signal, if it is idle.
    stop_s: float = 5


@dataclass(frozen=True)
class Project:
    """A database, a migration, a routed service and a worker. The last three share the image of the release."""

    release: int = 0
    is_spread: bool = False
    #: these are about the routed service. "": the file does not have the key.
    replicas: int = 1
    has_uploads: bool = False
    order: str = ""
    failure_action: str = ""
    restart: str = "unless-stopped"
    start_period_s: int = 20
    #: of the worker.
    stop_grace_period_s: int = 1800
    worker_order: str = ""
    worker_memory_mb: int = 0
    worker_needs_web: bool = False
    #: 0: none.
    migration_timeout_s: int = 0
    migration: Program = Program(run_s=5)
    web: Program = Program()

    @property
    def counts(self):
        """Of the services that keep running."""
        return {"db": 1, "web": self.replicas, "worker": 1}

    @property
    def starts_first(self):
        return self.order == "start-first" or not (self.order or self.has_uploads)

    @property
    def protects_uploads(self):
        return self.has_uploads and self.failure_action != "rollback"

    def grace_s(self, service):
        return self.stop_grace_period_s if service == "worker" else 10


def compose_file(project):
    """The keys of its file."""
    image = f"{NAME}:{project.release}"
    migrated = {"migrate": {"condition": "service_completed_successfully"}}
    timeout = {"timeout": f"{project.migration_timeout_s}s"} if project.migration_timeout_s else {}
    services = {
        "db": {
            "image": "db:1",
            "restart": "always",
            "volumes": [f"data:{_DATA}"],
            "healthcheck": _healthcheck(20),
        },
        "migrate": {
            "image": image,
            "depends_on": {"db": {"condition": "service_healthy"}},
            "x-encamp": timeout,
        },
        "web": {"image": image, "depends_on": migrated, **_routed_service(project)},
        "worker": {"image": image, **_worker(project, migrated)},
    }
    return {
        "name": NAME,
        "x-encamp": {"spread": project.is_spread},
        "services": services,
        "volumes": {"data": {}, "uploads": {}},
    }


def _routed_service(project):
    update = {"order": project.order, "failure_action": project.failure_action}
    uploads = _SHARED_UPLOADS if project.starts_first or project.replicas > 1 else _UPLOADS
    return {
        "restart": project.restart,
        "volumes": [f"uploads:{uploads}"] if project.has_uploads else [],
        "healthcheck": _healthcheck(project.start_period_s),
        "deploy": {
            "replicas": project.replicas,
            "update_config": {key: value for key, value in update.items() if value},
        },
        "x-encamp": {"route": {"host": HOST, "port": 80, "tls": "none"}},
    }


def _worker(project, needs):
    deploy = {}
    if project.worker_order:
        deploy["update_config"] = {"order": project.worker_order}
    if project.worker_memory_mb:
        deploy["resources"] = {"reservations": {"memory": f"{project.worker_memory_mb}m"}}
    web = {"web": {"condition": "service_healthy"}} if project.worker_needs_web else {}
    return {
        "depends_on": needs | web,
        "stop_grace_period": f"{project.stop_grace_period_s}s",
        "deploy": deploy,
    }


def _healthcheck(start_period_s):
    return {"test": ["CMD", "ready"], "interval": "10s", "start_period": f"{start_period_s}s"}


def job_of(project):
    text = json.dumps(compose_file(project))
    result = read_compose(text.encode(), "/simulated/compose.yaml", Options())
    assert result.job is not None, result.diagnostics
    groups = tuple(_on_node_network(group) for group in result.job.task_groups)
    job = replace(result.job, task_groups=groups)
    programs = {"db": Program(), "migrate": project.migration, "web": project.web, "worker": Program()}
    return job.with_tasks(lambda group, task: _scripted(task, programs[task.name]))


def _on_node_network(group):
    [task] = group.tasks
    services = tuple(replace(service, port_label=_PORT) for service in task.services)
    network = Network(dynamic_ports=(Port(label=_PORT),))
    return replace(group, networks=(network,), tasks=(replace(task, services=services),))


def _scripted(task, program):
    """The task for the simulated driver, with a pin of its image. MARK tells checkers which work it does."""
    image = task.config["image"]
    script = {
        "start_block_for": f"{program.pull_s}s",
        "run_for": f"{program.run_s}s",
        "exit_code": program.exit_code,
        "kill_after": f"{program.stop_s}s",
    }
    return replace(
        task,
        driver="mock_driver",
        config=script,
        env=task.env | {"MARK": image, "START_S": str(program.start_s)},
        image_pin=ImagePin(contents={"amd64": hashlib.sha256(image.encode()).hexdigest()}),
    )


def release_of(task):
    """The number of the release whose image a running task has."""
    return int(task.config.env["MARK"].rpartition(":")[2])

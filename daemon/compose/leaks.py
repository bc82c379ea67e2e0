"""Refuses a mount with which a file of private values would become a part of the code, and return with a rollback."""

import os

from daemon.compose.service import Service
from daemon.jobspec.body import Value


def check_mounted(service: Service, mount: Value, path: str) -> None:
    """`path`: of a file that the mount sends with the job."""
    if os.path.realpath(path) in service.project.files.env_files:
        service.error(
            mount,
            f"this would send {os.path.basename(path)} as a part of the code, although it has private values",
            "remove a mount that is meant for development; a service that reads the file can get it with `secrets`",
        )

"""Refuses a mount with which a file of private values would reach the cluster unencrypted."""

import os

from daemon.compose.service import Service
from daemon.jobspec.body import Value


def check_mounted(service: Service, mount: Value, path: str) -> None:
    """`path`: of a file that the mount sends with the job."""
    if os.path.realpath(path) in service.project.files.env_files:
        service.error(
            mount,
            f"this would store {os.path.basename(path)} in the job, unencrypted",
            "remove a mount that is meant for development; a service that reads the file can get it with `secrets`",
        )

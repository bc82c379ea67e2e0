"""Chooses the kind of release for a file. That of a job file imports nothing about Compose."""

from daemon.cli.connection.session import Session
from daemon.cli.job_file import Loaded
from daemon.cli.release.options import ReleaseOptions
from daemon.cli.release.pipeline import Release
lazy from daemon.cli.release.project import ProjectRelease


def release_of(session: Session, loaded: Loaded, options: ReleaseOptions) -> Release:
    if loaded.plan is None:
        return Release(session, loaded, options)
    return ProjectRelease(session, loaded, options)

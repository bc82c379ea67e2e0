"""Provides what the file of `job rehearse -file` needs, and changes nothing that the running job uses."""

from daemon.api.jobs import JOB_GET
from daemon.cli.apply.resources import CREATE, Secrets, needed
from daemon.cli.images.shipment import ImageOptions, Shipment
from daemon.cli.session import Session
from daemon.cli.uploads.folders import upload_folders
from daemon.model.errors import InvalidInput
from daemon.model.job import Job
lazy from daemon.compose.storage import Needs


def prepare_upgrade(session: Session, job: Job, needs: Needs | None, file: str, *, pulls: bool) -> Job:
    """The job with its uploads and images. The servers make the volumes that it lacks. Raises: EncampError."""
    session.call(JOB_GET, id=job.id)
    if needs is not None:
        _require_stored_secrets(session, job, needs)
    job = upload_folders(session, job, file)
    if needs is None and not pulls:
        return job
    with Shipment(session, job, needs, ImageOptions(builds=True, pulls=pulls)) as shipment:
        shipment.build()
        return shipment.pin()


def _require_stored_secrets(session: Session, job: Job, needs: Needs) -> None:
    """The copy reads the job's variables, and writing them would restart the real services. Raises: InvalidInput."""
    for resource in needed(job, needs):
        if isinstance(resource, Secrets) and (action := resource.compare(session).action):
            what = "is new" if action == CREATE else "would change"
            raise InvalidInput(
                f"the file cannot be rehearsed: the {resource.key} {what}, and the copy shares it with the running "
                "job; deploy the change of its `secrets` alone first"
            )

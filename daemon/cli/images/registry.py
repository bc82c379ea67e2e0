"""Pushes the user's images to their registries, and sees to it that they stay there.

Theory: a name moves on with the next push, and many registries delete the images that have no tag. So each digest that
a job pins gets a tag that is made from this digest, and that therefore never moves.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from daemon.cli.compose.user_engine import TRANSFER_S, docker, inspect, run_visibly
from daemon.cli.connection.session import Session
from daemon.cli.images.export import LocalImage
from daemon.cli.terminal.text import clean
from daemon.model.errors import Conflict
from plugins.docker_driver.content import proves_origin, registry_digests
from plugins.image_names import split_image


def push(session: Session, name: str, image: LocalImage) -> str:
    """Returns its digest in the registry. Raises: Conflict."""
    session.console.progress([clean(f"==> Pushing the image {name}")])
    docker("tag", image.id, name)
    if not run_visibly(["push", "--", name]):
        raise Conflict(f"`docker push` failed for the image {name}; the job was not submitted")
    digests = registry_digests(name, inspect("image", image.id)[0])
    if not digests:
        raise Conflict(f"another build has replaced the image {name} during its push; run the command again")
    return digests[0]


def keep(name: str, image_id: str, digest: str) -> None:
    """Give an image that was just pushed its lasting tag. Raises: Conflict."""
    tag = _lasting_tag(name, digest)
    docker("tag", image_id, tag)
    try:
        docker("push", "--quiet", "--", tag, timeout_s=TRANSFER_S)
    except Conflict as error:
        raise Conflict(
            clean(
                f"the registry has not accepted the tag {tag}, without which it may delete the image that the job "
                f"runs; the job was not submitted ({error.message}). Let the registry accept tags that begin with "
                "encamp-, or remove its host from the image's name, to upload the image to the cluster"
            )
        ) from None
    finally:
        remove_tag(tag)


def is_kept(name: str, digest: str) -> bool:
    """Whether the registry has the lasting tag of an image, of which the engine has all layers."""
    tag = _lasting_tag(name, digest)
    is_there = _pull(tag)
    remove_tag(tag)
    return is_there


def is_in_registry(name: str, inspected: Mapping[str, Any]) -> bool:
    """Whether the engine's image of this name was pulled or pushed."""
    digests = registry_digests(name, inspected)
    if not digests or proves_origin(inspected):
        return bool(digests)
    return _pull(f"{split_image(name)[0]}@{digests[0]}")


def remove_tag(tag: str) -> None:
    with suppress(Conflict):
        docker("rmi", "--no-prune", tag)


def _pull(name: str) -> bool:
    """Returns whether it has succeeded. The engine has the means to ask any registry."""
    with suppress(Conflict):
        docker("pull", "--quiet", "--", name, timeout_s=TRANSFER_S)
        return True
    return False


def _lasting_tag(name: str, digest: str) -> str:
    return f"{split_image(name)[0]}:encamp-{digest.partition(':')[2][:16]}"

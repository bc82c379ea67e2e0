"""Reads the two words of `encamp cp`. Pure."""

from typing import NamedTuple

from daemon.model.errors import InvalidInput


class Place(NamedTuple):
    #: the job, group or allocation; "": this machine.
    target: str
    path: str


def parse_places(source: str, destination: str) -> tuple[Place, Place]:
    """Exactly one of them has a target. Raises: InvalidInput."""
    places = _place(source), _place(destination)
    if all(place.target for place in places):
        raise InvalidInput("one side must be on this machine; write a local name with a colon as ./NAME")
    if not any(place.target for place in places):
        raise InvalidInput("one side must be in a task, as in `encamp cp dump.sql shop/db:/tmp/`")
    return places


def _place(word: str) -> Place:
    if word in ("", "-"):
        raise InvalidInput("name a file or a folder; `encamp exec` passes standard input and output")
    target, colon, path = word.partition(":")
    if not colon or word.startswith(("/", "./", "../", ":")):
        return Place("", word)
    return Place(target, path or ".")

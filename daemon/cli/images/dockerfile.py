"""What the instructions of an image say about its files and layers. Pure.

Theory: the instructions are those of a Dockerfile, and the lines of `docker history`, which also has those of base
images and of ONBUILD, with the variables replaced.
"""

import json
import posixpath
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress

_COMMENT = re.compile(r"(?m)^[ \t]*#.*\n")
_CONTINUATION = re.compile(r"[\\`][ \t]*\r?\n")
_COPY = re.compile(r"(?im)^[ \t]*(?:COPY|ADD)[ \t]+((?:--\S+[ \t]+)*)(.*?)(?: # buildkit)?\r?$")
_MAKES_LAYER = re.compile(r"(?im)^[ \t]*(?:COPY|ADD|RUN|WORKDIR)\b")
#: as BuildKit and as the classic builder record it.
_COPIED_FOLDER = re.compile(r"\b(?:COPY|ADD) (?:--\S+ )*(?:\./? |dir:)")


def names_file(instructions: str, path: str) -> bool:
    """Whether a COPY or ADD names this very file. `path`: relative to the context of the build."""
    for source, is_from_elsewhere in _sources(instructions):
        if source == path or (is_from_elsewhere and posixpath.basename(source) == posixpath.basename(path)):
            return True
    return False


def own_layers_max(dockerfile: str, history: Sequence[str]) -> int:
    """How many of the topmost layers can have files of the project. `history`: the newest line first."""
    depths = [number for number, line in enumerate(history, 1) if _COPIED_FOLDER.search(line)]
    return max([layer_instructions(dockerfile), *depths])


def layer_instructions(instructions: str) -> int:
    """How many of them can make a layer."""
    return len(_MAKES_LAYER.findall(instructions))


def joined_lines(instructions: str) -> str:
    """Each on one line, and without comments."""
    return _CONTINUATION.sub("", _COMMENT.sub("", instructions))


def _sources(instructions: str) -> Iterator[tuple[str, bool]]:
    """Each with whether it is in another stage or context."""
    for flags, arguments in _COPY.findall(joined_lines(instructions)):
        words = [word.strip("\"'") for word in arguments.split()]
        if arguments.startswith("["):
            with suppress(ValueError):
                words = list(map(str, json.loads(arguments)))
        for source in words[:-1]:
            yield posixpath.normpath(source).lstrip("/"), "--from=" in flags

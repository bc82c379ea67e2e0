"""What a folder may contain, so that it stays within itself. Pure."""

from __future__ import annotations

from collections.abc import Mapping

#: levels of folders.
DEPTH_MAX = 100
_HOPS_MAX = 40


def leaves(at: tuple[str, ...], target: str, links: Mapping[tuple[str, ...], str]) -> bool:
    """Whether a link in the folder `at` leads out of the top folder, or in a circle. `links`: all links by path."""
    here, hops = list(at), 0
    left = target.split("/")[::-1]
    if target.startswith("/"):
        return True
    while left:
        part = left.pop()
        if part == "..":
            if not here:
                return True
            here.pop()
        elif part not in ("", "."):
            here.append(part)
            inner = links.get(tuple(here))
            if inner is not None:
                hops += 1
                if inner.startswith("/") or hops > _HOPS_MAX:
                    return True
                here.pop()
                left += inner.split("/")[::-1]
    return False

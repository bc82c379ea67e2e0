"""Refuses a new mapping that would take the connections of a program, and only warns of a deployed one. Blocking.

Theory: a job whose port has hidden a program while it ran depends on that mapping. This is stored, because its next
allocation may come after a drain or a reboot.
"""

import logging
import threading
from collections.abc import Iterable
from pathlib import Path

import msgspec

from daemon.node.network.listeners import hidden_listener
from daemon.node.network.plan import Mapping
from daemon.node.network.programs import NetworkProblem
from plugins.private import replace_private_file, stored_json

log = logging.getLogger("encamp.node")


class PortConflicts:
    """Owned by the node's networks. `check` may be called from several threads."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._lock = threading.Lock()
        #: `ADDRESS PORT` -> the job that may hide a program there.
        self._tolerated: dict[str, str] = {}

    def load(self) -> None:
        self._tolerated = stored_json(self._file, dict[str, str]) or {}

    def check(self, job: str, mapped: Iterable[Mapping], *, is_deployed: bool, has_ipv6: bool) -> list[str]:
        """Returns warnings. Raises: NetworkProblem, unless `is_deployed`."""
        warnings = []
        for mapping in mapped:
            place = f"{mapping.host_ip} {mapping.port}"
            listener = hidden_listener(mapping, has_ipv6=has_ipv6)
            if not listener:
                continue
            # a mapping at all addresses has included this one
            holders = self._tolerated.get(place), self._tolerated.get(f" {mapping.port}")
            if not is_deployed and job not in holders:
                raise NetworkProblem(
                    f"port {mapping.port} is in use: {listener}; stop that program, or choose another port"
                )
            self._tolerate(place, job)
            warnings.append(
                f"The mapped port {mapping.port} takes the connections of another program: {listener}"
            )
        return warnings

    def _tolerate(self, place: str, job: str) -> None:
        with self._lock:
            if self._tolerated.get(place) == job:
                return
            self._tolerated[place] = job
            try:
                replace_private_file(self._file, msgspec.json.encode(self._tolerated), sync=True)
            except OSError as error:
                log.warning("cannot write %s: %s", self._file, error)

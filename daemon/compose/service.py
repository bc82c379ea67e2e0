"""One service on its way into a job file: its values, and where messages about them go. Pure."""

from typing import Any

from daemon.compose.facts import ClusterFacts
from daemon.compose.private_values import PrivateValues, verbatim
from daemon.compose.project import Project
from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import Diagnostic, error, warning
from daemon.jobspec.source import Range


class Service:
    """A service of a project, in its long form."""

    def __init__(self, project: Project, name: str, found: list[Diagnostic], cluster: ClusterFacts) -> None:
        self.cluster = cluster
        self.project = project
        self.name = name
        self.value = project.section("services")[name]
        self.place = project.whole.data["services"].keys.get(name, self.value.range)
        self.found = found
        self.private = PrivateValues()
        self._plain = self.value.plain()
        kind, _, other = self.get("network_mode", "").partition(":")
        #: the group of its task: that of the service whose network it uses.
        self.group: str = other if kind == "service" else name

    @property
    def replicas(self) -> int:
        return int(self.get("deploy.replicas", self.get("scale", 1)))

    def verbatim(self, data: Any) -> Any:
        """The texts in a form that the node's interpolation turns back into them."""
        if isinstance(data, dict):
            return {key: self.verbatim(each) for key, each in data.items()}
        if isinstance(data, list):
            return [self.verbatim(each) for each in data]
        return verbatim(str(data)) if isinstance(data, str) else data

    def get(self, path: str, default: Any = None) -> Any:
        """The plain value at a path such as `deploy.replicas`."""
        found = self._plain
        for key in path.split("."):
            found = (found or {}).get(key)
        return default if found is None else found

    def listed(self, key: str) -> list[Value]:
        """The entries of a list, with their places."""
        return self.value.data[key].data if key in self.value.data else []

    def at(self, path: str) -> Range:
        """The place of a key, or of the nearest one that exists."""
        value = self.value
        place: Range = self.place
        for key in path.split("."):
            if not isinstance(value.data, dict) or key not in value.data:
                break
            value, place = value.data[key], value.keys.get(key, value.data[key].range)
        return place

    def error(self, where: str | Value, message: str, advice: str = "") -> None:
        """Report an error at a key or an entry."""
        self.found.append(
            error(message, self.at(where) if isinstance(where, str) else where.range, suggestion=advice)
        )

    def warn(self, where: str | Value, message: str, advice: str = "") -> None:
        """Report a warning at a key or an entry."""
        self.found.append(
            warning(message, self.at(where) if isinstance(where, str) else where.range, suggestion=advice)
        )

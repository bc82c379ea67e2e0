"""The pages: which panes each has."""

from collections.abc import Mapping

from tui.object_page import ObjectPage
from tui.output import Pane
from tui.page import Page
from tui.targets import command_for, named
lazy from tui.application import ApplicationPage
lazy from tui.volume_page import VolumePage

#: pages that are one table.
LISTS = {
    "jobs": "Jobs",
    "allocs": "Allocations",
    "nodes": "Nodes",
    "evals": "Evaluations",
    "deployments": "Deployments",
    "services": "Services",
}


def list_page(table: str) -> Page:
    """All jobs, all nodes, and so on."""
    return Page(LISTS[table], [Pane(LISTS[table], table)])


def _usage(kind: str, *arguments: str) -> Pane:
    """Each run asks the nodes, which measure every 15 seconds."""
    return Pane("Usage", command=(kind, "usage", *arguments), again="always", every_s=15.0)


def job_page(target: Mapping[str, str]) -> Page:
    """The allocations are one tab to the right of the first, and the evaluations one to the left."""
    job, of_job = target["job"], {"job": target["job"]}
    return ApplicationPage(
        [
            Pane("Allocations", "allocs", of_job),
            Pane("Why", command=("job", "why", job), is_prose=True),
            Pane("Status", command=("job", "status", job)),
            Pane("Deployments", "deployments", of_job),
            Pane("Versions", command=("job", "history", "-p", job)),
            Pane(
                "Definition",
                command=("job", "inspect", "-hcl", job),
                fallback=("job", "inspect", job),
                is_code=True,
            ),
            _usage("job", "--", job),
            Pane("Evaluations", "evals", of_job),
        ],
        target,
    )


def alloc_page(target: Mapping[str, str]) -> Page:
    alloc = target["alloc"]
    return ObjectPage(
        named(target, "name"),
        [
            Pane("Status", command=("alloc", "status", "-stats", alloc), again="always"),
            Pane("Placement", command=("alloc", "status", "-verbose", alloc), section="Placement"),
            _usage("job", "-alloc", alloc, "--", target["job"]),
        ],
        target,
    )


def node_page(target: Mapping[str, str]) -> Page:
    node = target["node"]
    return ObjectPage(
        target.get("node_name", node[:8]),
        [
            Pane("Status", command=("node", "status", "-stats", node), again="always"),
            Pane("Allocations", "allocs", {"node": node}),
            Pane(
                "Drain",
                command=("node", "drain", "-monitor", node),
                again="never",
                is_prose=True,
                follows=True,
            ),
            Pane("Attributes", command=("node", "status", "-verbose", node), section="Attributes"),
            _usage("node", node),
        ],
        target,
    )


def text_page(title: str, target: Mapping[str, str], *command: str, is_prose: bool = False) -> Page:
    """The output of one command, kept up to date."""
    return Page(title, [Pane(title, command=command, is_prose=is_prose)], target)


def page_of(target: Mapping[str, str]) -> Page | None:
    """The page about the object of a row; None if there is none."""
    match target.get("kind"):
        case "job":
            return job_page(target)
        case "alloc":
            return alloc_page(target)
        case "node":
            return node_page(target)
        case "volume" if "host_volume" in target:
            return VolumePage(target)
        case "eval":
            return text_page(target["eval"][:8], target, "eval", "status", target["eval"], is_prose=True)
        case "deployment":
            return text_page(target["deployment"][:8], target, "deployment", "status", target["deployment"])
        case "route":
            about = Pane(
                "Status", command=("route", "status", target["route"]), again="always", is_prose=True
            )
            return Page(target["name"], [about, _usage("route", target["route"])], target)
        case "service":
            command = ("service", "info", target["service"])
            panes = [Pane("Instances", command=command), Pane("Details", command=(*command, "-verbose"))]
            return Page(named(target, "service"), panes, target)
    describing = command_for(target)
    return text_page(target["name"], target, *describing) if describing else None

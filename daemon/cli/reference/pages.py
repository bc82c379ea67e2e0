"""The pages of the reference, and the search in them. `python -m daemon.cli.reference.pages DIR` writes the pages."""

import re
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path

from daemon.cli.reference import blocks, commands, drivers, functions
from daemon.cli.reference.entries import Entry, Page, Section
from daemon.config import nomad_keys
from daemon.config import tables as agent
from daemon.jobspec import support
from daemon.jobspec.schema.tables import JOB
from daemon.node.env.variables import VARIABLES
from plugins.fingerprint.attributes import ATTRIBUTES
lazy from daemon.http.routes import all_routes


def _grouped(table: Mapping[str, Mapping[str, str]], path: str) -> Iterator[Section]:
    for title, described in table.items():
        yield Section(title, "", [Entry(name, doc) for name, doc in described.items()], (path,))


def _routes() -> Iterator[Section]:
    subjects: dict[str, list[Entry]] = {}
    for route in sorted(all_routes(), key=lambda each: (each.path, each.method, each.flag)):
        name = f"{route.method} {route.path}{'?' if route.flag else ''}{route.flag}"
        subject = route.path.removeprefix("/v1").split("/")[1]
        subject = subject if subject in ("status", "metrics", "regions") else subject.removesuffix("s")
        subjects.setdefault(subject, []).append(Entry(name, route.summary))
    return (Section(subject, "", found) for subject, found in subjects.items())


_ROUTES = "http-routes"
# fmt: off
PAGES = (
    Page("job-keys", "Job file keys",
         'Every block and key of [job files](../job-files.md). Durations are written as `"90s"` or `"1h30m"`. A block '
         "that is\nallowed at two levels, such as `update` or `restart`, is merged key by key, and the inner one takes "
         "precedence.",
         "key", lambda: blocks.sections(JOB, "job")),
    Page("driver-config", "Driver configuration",
         "The keys of each built-in driver and device plugin. A name with a dot is a key of an inner block: "
         "`auth.username` is\nwritten as `auth { username = \"...\" }`.",
         "key", drivers.sections),
    Page("environment", "Environment variables of tasks",
         "A job file can use each of these as `${NAME}`, and a template with `env \"NAME\"`. In names, characters that "
         "a shell\ndoes not allow become `_`.",
         "variable", lambda: _grouped(VARIABLES, "env")),
    Page("node-attributes", "Node attributes",
         "Constraints, affinities, spreads and a task's `config` and `env` use these as `${attr.kernel.name}` or\n"
         "`${node.datacenter}`. `encamp node status -verbose NODE` shows the values of one node.",
         "name", lambda: _grouped(ATTRIBUTES, "nodes")),
    Page("hcl-functions", "Functions of job files",
         "For the [expressions](../job-files.md#expressions) of HCL2. `?` marks an optional argument, and `...` any "
         "number of them.\nPaths are relative to the job file.",
         "function", functions.hcl),
    Page("template-functions", "Template functions",
         "For [templates](../manual/templates.md). In a pipeline, the previous value becomes the last argument.",
         "function", functions.template),
    Page("agent-keys", "Agent configuration keys",
         "Every block and key of the [agent's configuration](../agent-configuration.md).",
         "key", lambda: blocks.sections(agent.AGENT, "agent")),
    Page("commands", "Commands",
         "Every command with its options. [The command line](../manual/cli.md) explains ids, output and exit codes.",
         "option", commands.sections),
    Page(_ROUTES, "HTTP routes",
         "Every route of the [HTTP API](../manual/http-api.md). `POST` is another name for `PUT`. An agent describes "
         "their\nparameters and JSON at `/v1/openapi.json`.",
         "route", _routes),
    Page("unsupported", "Unsupported keys of Nomad",
         "encamp ignores nothing silently. Each key here is written as `block.key`. A `task network` is the legacy "
         "block in a\ntask's `resources`.",
         "key", lambda: (*blocks.unsupported("Job files", support.JOB),
                         *blocks.unsupported("Agent configuration", nomad_keys.SUPPORT))),
)
# fmt: on


def index() -> Iterator[tuple[str, Page, Section, Entry | None]]:
    """Every dotted path, with what it names: an entry, or with None a whole section."""
    for page in (each for each in PAGES if each.topic != _ROUTES):
        for section in page.sections():
            for path in section.paths:
                if path not in ("env", "nodes", "hcl", "templates", "unsupported"):
                    yield path, page, section, None
                for entry in section.entries:
                    if not entry.doc.startswith("See ["):
                        name = (
                            re.split(r"[ (,]", entry.name)[0] if page.topic != "unsupported" else entry.name
                        )
                        yield f"{path}.{name}", page, section, entry


def write(directory: Path) -> None:
    for page in PAGES:
        (directory / f"{page.topic}.md").write_text(page.markdown())


if __name__ == "__main__":
    write(Path(sys.argv[1]))

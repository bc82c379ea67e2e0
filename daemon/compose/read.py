"""The entry point: turns a Compose file into a job, and reports every error and warning at its place in that file."""

from __future__ import annotations

import dataclasses

from msgspec import field
from msgspec.structs import replace

from daemon.compose.convert import convert
from daemon.compose.edition import Edition, LookUp, choose
from daemon.compose.project import Options, Project, load
from daemon.compose.storage import Needs
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, ordered, warning
from daemon.jobspec.hcl.layout import laid_out
from daemon.jobspec.parse import ParseResult, parse_job
from daemon.jobspec.read import decode_text
from daemon.jobspec.source import Source
from daemon.model.job import JobSource


class ComposeResult(ParseResult, frozen=True):
    """`source` is the text of the converted job file."""

    needs: Needs = field(default_factory=Needs)
    #: the real paths of the files that it includes.
    included: frozenset[str] = frozenset()


def read_compose(data: bytes, name: str, options: Options, look_up: LookUp | None = None) -> ComposeResult:
    """Read a Compose file, and the files that it names. `look_up` asks the cluster, and raises its errors."""
    source, found = decode_text(data, name)
    try:
        if not found:
            if (at := source.text.find("\u00a0")) >= 0:
                advice = "if the text was copied from a web page, replace all of them with spaces"
                found.append(
                    warning(
                        "a no-break space does not separate words",
                        source.range(at, at + 1),
                        suggestion=advice,
                    )
                )
            project, edition = _load(source, options, look_up, found)
            out, needs = convert(project, edition, found, adopts=options.adopts)
    except DiagnosticError as failure:
        found += failure.diagnostics
    if any(each.is_error for each in found):
        return ComposeResult(None, ordered(found), JobSource())
    result = parse_job(laid_out("\n".join(out.lines) + "\n"), filename=name, allow_files=False)

    def moved(each: Diagnostic) -> Diagnostic:
        line = min(each.range.line, len(out.places)) if each.range else 1
        return replace(each, range=out.places[line - 1])

    # warnings would be about keys that a Compose file cannot set
    diagnostics = ordered([*found, *map(moved, result.errors)])
    return ComposeResult(
        result.job, diagnostics, result.source, result.fields, needs, frozenset(project.files.included)
    )


def _load(
    source: Source, options: Options, look_up: LookUp | None, found: list[Diagnostic]
) -> tuple[Project, Edition]:
    before = len(found)
    project = load(source, options, found)
    edition = choose(project, look_up, found)
    if project.unread and options.finds_overrides and edition.number > 1:
        del found[before:]
        whole = dataclasses.replace(
            options, overrides=[*options.overrides, *project.unread], finds_overrides=False
        )
        return _load(source, whole, look_up, found)
    advice = "opt in to edition 2" if options.finds_overrides else "add it with -f"
    found += [
        warning(f"{each} is not read, although Compose would read it", None, suggestion=advice)
        for each in project.unread
    ]
    return project, edition

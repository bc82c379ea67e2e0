"""The entry point: turns the text of a job file into a Job, and reports every error and warning at its place.

Theory: the steps are read (a dialect becomes a body), schema (a body becomes a struct), canonicalize, and validate
(rules find problems in the struct, which are mapped to places in the text). A file with an error gives no job. Rules
are not checked on parts that could not be read, so that one mistake gives one message.
"""

import re
from collections.abc import Mapping, Sequence

from msgspec import Struct

from daemon.jobspec.diagnostics import Diagnostic, error, ordered, warning
from daemon.jobspec.document import find_job, read_job_document
from daemon.jobspec.driverconfig import check_task_config
from daemon.jobspec.read import Document, decode_text
from daemon.jobspec.rules.problem import Path, Problem
from daemon.jobspec.schema.ineffective import warn_about_ineffective_keys
from daemon.jobspec.schema.job_builder import build_job
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.jobspec.schema.tables import JOB
from daemon.jobspec.source import Range
from daemon.jobspec.validate import ConfigCheck, validate_job
from daemon.model.defaults import canonicalize
from daemon.model.job import Job, JobSource
lazy from daemon.jobspec.hcl.variables import Inputs


class ParseResult(Struct, frozen=True):
    """The result of reading a job file: a canonical job, or None and at least one error."""

    job: Job | None
    diagnostics: tuple[Diagnostic, ...]
    source: JobSource
    #: what the block of the job says, without defaults.
    fields: Fields | None = None

    @property
    def region(self) -> str:
        """The region that the file names; "" when it names none, and the job gets the default."""
        return self._given_text("region")

    @property
    def node_pool(self) -> str:
        """Like `region`, for the node pool, whose default depends on the namespace."""
        return self._given_text("node_pool")

    def _given_text(self, key: str) -> str:
        if not self.fields:
            return ""
        return str(self.fields.values.get(key) or "")

    @property
    def errors(self) -> tuple[Diagnostic, ...]:
        """The diagnostics because of which the file is refused."""
        return tuple(each for each in self.diagnostics if each.is_error)

    @property
    def warnings(self) -> tuple[Diagnostic, ...]:
        """The diagnostics that do not prevent the use of the file."""
        return tuple(each for each in self.diagnostics if not each.is_error)


def parse_job(
    text: str | bytes,
    *,
    filename: str = "<stdin>",
    variables: Mapping[str, str] | None = None,
    var_files: Sequence[tuple[str, str]] = (),
    environment: Mapping[str, str] | None = None,
    strict: bool = True,
    json: bool = False,
    hcl1: bool = False,
    allow_files: bool = True,
    root: str = "",
    check_config: ConfigCheck | None = check_task_config,
) -> ParseResult:
    """Read a job file.

    `variables` come from -var, `var_files` are (name, text), `environment` may have NOMAD_VAR_x. `strict` refuses
    values for undeclared variables. `allow_files` False (on servers) refuses functions that read files, and
    `root` confines them to a folder.
    """
    source, decoding_errors = decode_text(text, filename)
    given = dict(variables or {})
    if decoding_errors:
        return ParseResult(None, tuple(decoding_errors), JobSource(variables=given))
    inputs = Inputs(given, list(var_files), environment or {}, strict)
    document = read_job_document(source, inputs, json=json, hcl1=hcl1, allow_files=allow_files, root=root)
    job, fields = _job_of(document, check_config)
    diagnostics = ordered(document.found)
    kept = JobSource(source=source.text, format=document.format, variables=given)
    if any(each.is_error for each in diagnostics):
        return ParseResult(None, diagnostics, kept)
    return ParseResult(job, diagnostics, kept, fields)


def _job_of(document: Document, check_config: ConfigCheck | None) -> tuple[Job | None, Fields | None]:
    """Build and validate the job. The diagnostics are added to the document."""
    block = find_job(document)
    if block is None:
        return None, None
    reader = Reader(api=document.is_api)
    fields = reader.block(JOB, block, ())
    job = canonicalize(build_job(fields, reader))
    warn_about_ineffective_keys(JOB, fields, reader)
    for problem in validate_job(job, check_config=check_config):
        placed = place_problem(problem, reader)
        if placed is not None:
            reader.found.append(placed)
    document.found += reader.found
    return job, fields


def place_problem(problem: Problem, reader: Reader) -> Diagnostic | None:
    """The problem with its place in the text; None when that part of the text has an error already."""
    if _is_broken(problem.path, reader):
        return None
    place = _config_place(problem, reader) or _nearest_place(problem.path, reader.places)
    make = warning if problem.is_warning else error
    return make(problem.message, place, suggestion=problem.suggestion)


def _is_broken(path: Path, reader: Reader) -> bool:
    """Whether the reader has failed at this path, in a block around it, or in a block that it inherits from."""
    paths = [path[:length] for length in range(1, len(path) + 1)]
    if path and path[-1].startswith("config."):
        name = re.split(r"[.\[]", path[-1].removeprefix("config."))[0]
        paths += [(*path[:-1], "config"), (*path[:-1], "config", name)]
    if len(path) > 1 and path[1] in ("update", "reschedule"):
        paths.append(path[1:])
    return any(each in reader.broken for each in paths)


def _nearest_place(path: Path, places: dict[Path, Range]) -> Range | None:
    """The nearest known place: that of the path itself, of the same block at job level, or of the enclosing block."""
    while True:
        if path in places:
            return places[path]
        # a path begins with the group and the task, which may inherit these blocks
        in_job = path[1:]
        job_may_define = len(path) > 1 and path[1] in ("update", "reschedule")
        if job_may_define and in_job in places:
            return places[in_job]
        in_group = path[:1] + path[2:]
        group_may_define = len(path) > 2 and path[2] == "restart"
        if group_may_define and in_group in places:
            return places[in_group]
        if not path:
            return None
        path = path[:-1]


_STEP = re.compile(r"([^.\[\]]+)|\[(\d+)\]")


def _config_place(problem: Problem, reader: Reader) -> Range | None:
    """The place inside a driver's config, for a path such as `config.mount[0].type`."""
    path = problem.path
    if not path or not path[-1].startswith("config."):
        return None
    value = reader.frees.get((*path[:-1], "config"))
    if value is None:
        return None
    place: Range | None = value.range
    is_about_key = "unknown key" in problem.message or "is not supported" in problem.message
    for step in _STEP.finditer(path[-1].removeprefix("config.")):
        name, number = step.groups()
        if isinstance(value.data, list) and name is not None and len(value.data) == 1:
            value = value.data[0]  # a single block needs no [0] in the path
        if name is not None and isinstance(value.data, dict) and name in value.data:
            place = value.keys.get(name, value.range)
            value = value.data[name]
            if not is_about_key and not isinstance(value.data, dict | list):
                place = value.range
        elif number is not None and isinstance(value.data, list) and int(number) < len(value.data):
            value = value.data[int(number)]
            place = value.range
        else:
            break
    return place

"""`encamp batch`: runs a command over many inputs from a folder, and brings the results back."""

import glob
import os
import shlex
import time
from pathlib import Path, PurePath
from typing import Any

import click
from msgspec.structs import replace

from daemon.api.batch import BATCH_JOB, BATCH_STATUS, JOB_RETRY
from daemon.api.job_list import JOB_LIST
from daemon.api.jobs import JOB_DEREGISTER, JOB_GET, JOB_PLAN, JOB_REGISTER
from daemon.cli.batch.follow import BatchFollower
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import duration_option
from daemon.cli.framework import command, json_option, option
from daemon.cli.lookup import complete, resolve
from daemon.cli.megabytes import MEGABYTES
from daemon.cli.terminal.text import clean, first_of
from daemon.cli.variables import as_text, env_option, variables_of
from daemon.cli.views import batch as views
from daemon.folders import FolderError
from daemon.model.base import NS_PER_S
from daemon.model.enums import JobStatus
from daemon.model.errors import Conflict, InvalidInput, PermissionDenied
from daemon.model.job import Job
from daemon.model.releases.encrypted_env import with_enclosed
from daemon.model.runs.batch import FOLDER_META, folder_label
from daemon.model.wording import many
lazy from daemon.cli.job_file import placed_by_flags
lazy from daemon.cli.uploads.folder_upload import FolderUpload
lazy from daemon.cli.uploads.folders import upload_folders
lazy from daemon.folders.env_files import is_private
lazy from daemon.folders.selection import DECLARING, ignored_files, lines_of, matching_files, project_files
lazy from daemon.jobspec.hidden import changed_values
lazy from daemon.jobspec.parse import parse_job
lazy from daemon.node.workspaces.python_project import source_of

_SUBMIT_S = 60.0
#: longer than a task has between SIGTERM and SIGKILL.
_STOP_S = 60.0
_POLL_S = 0.25
_NAMED_MAX = 8
#: more than a valid list of inputs has.
_LIST_BYTES_MAX = 16 << 20

name_argument = click.argument("name", shell_complete=complete.jobs)
memory_option = option(
    "-memory",
    "memory_mb",
    type=MEGABYTES,
    default=None,
    metavar="MB",
    help="Memory for each input, and its limit.",
)
timeout_option = duration_option("-timeout", "Fail an input after this time.")
max_running_option = option(
    "-max-running", type=click.IntRange(1), default=None, metavar="N", help="Run at most so many at a time."
)
output_option = option(
    "-output", default="", metavar="DIR", help="Where the results go. Default: the job's output folder, here."
)
detach_option = option("-detach", is_flag=True, help="Do not wait for the end.")


@command(
    "run",
    example="encamp batch run -each 'inputs/*' -output results -- python main.py {}\n"
    "encamp batch run -gpus 1 -memory 8000 -output model -- python main.py",
    context_settings={"allow_interspersed_args": False},
)
@click.argument("words", nargs=-1, metavar="COMMAND [ARGS]...")
@option(
    "-each", "pattern", default=None, metavar="PATTERN", help="Run once for each file that matches. Quote it."
)
@option(
    "-each-line",
    "list_file",
    default=None,
    metavar="FILE",
    help="Run once for each line; - is standard input.",
)
@option(
    "-include",
    multiple=True,
    metavar="PATTERN",
    help="Also upload this, although git ignores it. Can be repeated.",
)
@option("-output", default="", metavar="DIR", help="The folder that the command writes to. It arrives here.")
@option(
    "-image", default="", help="Run in this image. Default: the folder's Python environment, built by uv."
)
@max_running_option
@memory_option
@option(
    "-cpu", "cpus", type=click.FloatRange(0.01, 4096), default=None, metavar="N", help="CPUs for each input."
)
@option("-gpus", type=click.IntRange(0, 1024), default=0, metavar="N", help="GPUs for each input.")
@timeout_option
@option(
    "-retries", type=click.IntRange(0, 100), default=0, metavar="N", help="Repeat a failed input so often."
)
@env_option
@option("-node-pool", default="", metavar="POOL", help="Use the nodes of this pool.")
@option("-name", default="", help="Name of the job. Default: that of the folder, with a suffix.")
@option("-print", "only_print", is_flag=True, help="Only print the job file.")
@detach_option
@json_option
@with_session
def run(
    session: Session,
    /,
    words: tuple[str, ...],
    pattern: str | None,
    list_file: str | None,
    output: str,
    timeout_s: float | None,
    env: tuple[str, ...],
    only_print: bool,
    detach: bool,
    as_json: bool,
    **wishes: Any,
) -> int:
    """Upload this folder, and run a command in it: once for each input, which takes the place of {}, or only once.

    Each input gets 512 MB and half a CPU by default. Exits 2 unless all inputs have succeeded. The job continues when
    you press Ctrl-C. Put options before COMMAND.
    """
    session.console.progress_to_stderr = True
    _check_words(words, pattern)
    output = _relative(output)
    inputs = _inputs(pattern, list_file, output)
    values = variables_of(env)
    # a printed job must stand alone, and a node puts the Python environment into PATH
    plain = {name: value for name, value in values.items() if only_print or name == "PATH"}
    described = session.call(
        BATCH_JOB,
        timeout_s=_SUBMIT_S,
        command=as_text(words),
        inputs=tuple(inputs),
        folder_name=_folder_name(),
        output=output,
        env=plain,
        encrypted_env=tuple(sorted(values.keys() - plain.keys())),
        timeout_ns=int((timeout_s or 0) * NS_PER_S),
        **{name: value for name, value in wishes.items() if value is not None},
    )
    if only_print:
        session.console.write_bytes(described.text.encode())
        return 0
    _name_ignored_files(session, inputs, output, wishes["include"])
    _submit(session, described.text, values, is_named=bool(wishes["name"]))
    if not wishes["image"]:
        _name_environment(session)
    session.console.note(
        clean(f'Job "{described.job_id}" runs {many(len(inputs), "input") if inputs else "once"}.')
    )
    if detach:
        session.show({"JobID": described.job_id}, [described.job_id], as_json=as_json)
        return 0
    follower = BatchFollower(session, described.job_id, shows_output=not inputs and not as_json)
    return follower.run(as_json=as_json)


def _check_words(words: tuple[str, ...], pattern: str | None) -> None:
    """Raises: InvalidInput."""
    if not words:
        raise InvalidInput("name the command, as in `encamp batch run -each 'inputs/*' -- python main.py {}`")
    # the shell has left the first match to -each, and the others look like the command
    is_expanded = pattern is not None and not glob.has_magic(pattern) and os.path.lexists(words[0])
    if is_expanded and ("--" in words or not os.access(words[0], os.X_OK)):
        raise InvalidInput(
            "the shell has expanded the pattern of -each; put it in quotes, as in -each 'inputs/*'"
        )


def _folder_name() -> str:
    return os.fsencode(os.path.basename(os.getcwd())).decode(errors="ignore")


def _require_own_folder(job: Job, *, uploads: bool, fetches: bool) -> None:
    """Another project's files must neither run as this job, nor be replaced by its results. Raises: InvalidInput."""
    here = folder_label(_folder_name())
    own = job.meta.get(FOLDER_META, here)
    has_results = any(task.workspace and task.workspace.output for task in job.tasks)
    if own != here and (uploads or (fetches and has_results)):
        other_way = "" if uploads else ", or choose a place for the results with -output"
        raise InvalidInput(f'job "{job.id}" is from a folder named {own}; run this command there{other_way}')


def _relative(output: str) -> str:
    return PurePath(os.path.relpath(output)).as_posix() if output else ""


def _inputs(pattern: str | None, list_file: str | None, output: str) -> list[str]:
    """Raises: InvalidInput, OSError."""
    if pattern is not None and list_file is not None:
        raise InvalidInput("-each and -each-line cannot be combined")
    try:
        if pattern is not None:
            return matching_files(".", pattern, output)
        if list_file is None:
            return []
        with click.open_file(list_file, "rb") as file:
            content = file.read(_LIST_BYTES_MAX + 1)
        if len(content) > _LIST_BYTES_MAX:
            raise InvalidInput(f"{list_file} is too large for a list of inputs; split it")
        return lines_of(content, "standard input" if list_file == "-" else list_file)
    except FolderError as error:
        raise InvalidInput(str(error)) from None


def _name_ignored_files(session: Session, inputs: list[str], output: str, include: tuple[str, ...]) -> None:
    """A program that looks for them may succeed without any. Raises: InvalidInput."""
    try:
        paths = [path for path in ignored_files(".", inputs, output, include) if not path.startswith(".")]
    except FolderError as error:
        raise InvalidInput(f"the folder cannot be uploaded: {error}") from None
    if paths:
        named = first_of(paths, _NAMED_MAX)
        session.console.note(clean(f"Not uploaded, because git ignores them: {named}. -include adds them."))
    wanted = {*inputs, *(path for pattern in include for path in matching_files(".", pattern))}
    if private := sorted(path for path in glob.glob("*.env") if is_private(path) and path not in wanted):
        named = first_of(private, _NAMED_MAX)
        session.console.note(clean(f"Not uploaded, because they are env files: {named}. -include adds them."))


def _name_environment(session: Session) -> None:
    """Without one, an import fails, or finds another version on the node. Raises: OSError."""
    source = source_of({path.name: path.read_bytes() for path in map(Path, DECLARING) if path.is_file()})
    if source:
        session.console.note(f"The Python environment comes from {source}.")
    elif glob.glob("*.py"):
        session.console.note(
            "Without a requirements.txt or a [project] in pyproject.toml, Python has only the nodes' own packages."
        )


def _submit(session: Session, text: str, values: dict[str, str], *, is_named: bool) -> None:
    """Raises: EncampError."""
    parsed = parse_job(text, filename="the job of `batch run -print`", allow_files=False)
    if parsed.job is None:
        raise InvalidInput("\n".join(map(str, parsed.errors)))
    placed = replace(placed_by_flags(parsed.job, session.settings), node_pool=parsed.node_pool)
    job = with_enclosed(upload_folders(session, placed, ""), values)
    if not is_named:
        _refuse_twin(session, job)
    answer = session.call(
        JOB_REGISTER, timeout_s=_SUBMIT_S, job=job, submission=parsed.source, enforce_index=True
    )
    for warning in answer.warnings:
        session.console.warn(clean(warning))


def _refuse_twin(session: Session, job: Job) -> None:
    """After Ctrl-C, the same command would do all inputs a second time. Raises: EncampError."""

    def work_of(each: Job) -> list[object]:
        inputs = [group.inputs for group in each.task_groups]
        return [inputs, [(task.workspace, task.config, task.env, task.encrypted_env) for task in each.tasks]]

    if not any(group.inputs for group in job.task_groups):
        return
    pages = session.pages(JOB_LIST, prefix=job.id.rpartition("-")[0], namespace=job.namespace)
    for stub in (stub for page in pages for stub in page.jobs if stub.status is not JobStatus.DEAD):
        other = session.call(JOB_GET, id=stub.id, namespace=job.namespace).job
        if other.stop or work_of(other) != work_of(job) or not _has_same_values(session, job, other):
            continue
        # its status follows a moment after its last result
        if not session.call(BATCH_STATUS, id=other.id, namespace=job.namespace).is_over:
            raise InvalidInput(
                f'job "{other.id}" is still doing this very work; `encamp batch results {shlex.quote(other.id)}` '
                "follows it, and -name starts another run beside it"
            )


def _has_same_values(session: Session, job: Job, other: Job) -> bool:
    """Only the servers can compare them."""
    if job.enclosure is None:
        return True
    try:
        diff = session.call(
            JOB_PLAN, job=replace(job, id=other.id), only_diff=True, namespace=job.namespace
        ).diff
    except PermissionDenied, Conflict:
        return False
    return diff is None or not any(changed_values(diff).values())


@command("status", example="encamp batch status photos-3f9a1c")
@name_argument
@json_option
@with_session
def status(session: Session, name: str, as_json: bool) -> None:
    """Show how many inputs have succeeded, and each one that has failed."""
    stub = resolve.job(session, name)
    answer = session.call(BATCH_STATUS, id=stub.id, namespace=stub.namespace, failures=True)
    session.show(answer, views.outcome, as_json=as_json)


@command("results", example="encamp batch results photos-3f9a1c")
@name_argument
@output_option
@option("-wait/-no-wait", "waits", default=True, help="Follow the job to its end. Default: yes.")
@json_option
@with_session
def results(session: Session, name: str, output: str, waits: bool, as_json: bool) -> int:
    """Fetch the results of a job. They replace files of the same names. Exits 2 unless all inputs have succeeded."""
    stub = resolve.job(session, name)
    session = session.within(stub.namespace)
    _require_own_folder(session.call(JOB_GET, id=stub.id).job, uploads=False, fetches=not output)
    return BatchFollower(session, stub.id, output).run(waits=waits, as_json=as_json)


@command(
    "retry", example="encamp batch retry photos-3f9a1c\nencamp batch retry -upload -memory 2000 photos-3f9a1c"
)
@name_argument
@memory_option
@timeout_option
@max_running_option
@option("-upload", is_flag=True, help="Upload this folder again, so that they run with your changes.")
@output_option
@detach_option
@json_option
@with_session
def retry(
    session: Session,
    name: str,
    memory_mb: int | None,
    timeout_s: float | None,
    max_running: int | None,
    upload: bool,
    output: str,
    detach: bool,
    as_json: bool,
) -> int:
    """Run the inputs again that have failed or were cancelled, and fetch all results.

    Exits 2 unless all inputs have succeeded.
    """
    stub = resolve.job(session, name)
    session = session.within(stub.namespace)
    session.console.progress_to_stderr = True
    job = session.call(JOB_GET, id=stub.id).job
    _require_own_folder(job, uploads=upload, fetches=not output and not detach)
    before = session.call(BATCH_STATUS, id=job.id)
    upload_id = _upload_again(session, job) if upload else ""
    answer = session.call(
        JOB_RETRY,
        timeout_s=_SUBMIT_S,
        id=job.id,
        memory_mb=memory_mb or 0,
        timeout_ns=int((timeout_s or 0) * NS_PER_S),
        max_running=max_running or 0,
        upload=upload_id,
    )
    count = before.total - before.succeeded if before.is_over else before.failed
    session.console.note(clean(f'Job "{job.id}" runs {many(count, "input")} again.'))
    if detach:
        session.show(answer, [], as_json=as_json)
        return 0
    return BatchFollower(session, job.id, output).run(as_json=as_json)


def _upload_again(session: Session, job: Job) -> str:
    """Returns the id of the upload. Raises: EncampError."""
    folders = {(task.workspace.source, task.workspace.output) for task in job.tasks if task.workspace}
    sources = {source for source, _ in folders}
    if len(sources) != 1:
        raise InvalidInput(
            f'-upload needs a job with one folder as its workspace, and "{job.id}" has {len(sources)}'
        )
    inputs = [text for group in job.task_groups for text in group.inputs]
    output = folders.pop()[1] if len(folders) == 1 else ""
    include = [pattern for task in job.tasks if task.workspace for pattern in task.workspace.include]
    virtualenv = any(task.workspace.virtualenv for task in job.tasks if task.workspace)
    upload = FolderUpload(".", project_files(".", inputs, output, include, virtualenv=virtualenv), session)
    upload.send(session, job.id, lambda: None)
    return upload.id


@command("cancel", example="encamp batch cancel photos-3f9a1c")
@name_argument
@with_session
def cancel(session: Session, name: str) -> None:
    """Stop a job, and wait for its tasks to end. Its results stay, and `batch retry` continues it."""
    stub = resolve.job(session, name)
    # only this refuses a job that is no batch work
    progress = session.call(BATCH_STATUS, id=stub.id, namespace=stub.namespace)
    if progress.is_over:
        session.console.line(clean(f'Job "{stub.id}" has ended already.'))
        return
    session.call(JOB_DEREGISTER, id=stub.id, namespace=stub.namespace)
    until_s = time.monotonic() + _STOP_S
    with session.console.patience("its tasks to end"):
        while not progress.is_over and time.monotonic() < until_s:
            time.sleep(_POLL_S)
            progress = session.call(BATCH_STATUS, id=stub.id, namespace=stub.namespace)
    session.console.line(clean(views.summary(progress)))
    session.console.line(clean(f"`encamp batch retry {shlex.quote(stub.id)}` continues it."))

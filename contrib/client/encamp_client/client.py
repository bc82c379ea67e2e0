"""The client. The servers decide everything; it only carries requests, folders and results."""

from __future__ import annotations

import base64
import dataclasses
import json
import math
import os
import re
import time
import uuid
import warnings
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path, PurePath
from typing import Any
from urllib.parse import quote

from ._folders import FolderError
from ._folders.parts import File, artifact_files
from ._folders.selection import matching_files, project_files
from ._folders.text import NotText, read_text
from .connection import PATIENCE_S, Connection, Scope, at_once
from .errors import EncampError, InvalidInput, JobFailed, NotFound, WaitTimeout
from .model import Job, Status
from .outcomes import Outcome
from .results import Receiver
from .settings import Settings
from .transfers import upload

_POLL_S = 0.25
#: how long the cluster may be out of reach during a wait.
_WAIT_PATIENCE_S = 900.0
#: of one blocking query.
_BLOCK_S = 30.0
_NS_PER_S = 1_000_000_000
_LOSSES_SHOWN = 10
#: where the text of JSON is no HCL: it lacks two escapes, and has templates.
_HCL_ESCAPES = {r"\b": r"\u0008", r"\f": r"\u000c", "$": r"\u0024", "%": r"\u0025"}
_ESCAPE_OR_SIGN = re.compile(r"\\.|[$%](?=[$%]*\{)")


class Client:
    """One cluster. Without arguments, the one that the `encamp` command would use. Its methods raise EncampError."""

    def __init__(
        self,
        context: str = "",
        *,
        address: str = "",
        token: str = "",
        namespace: str = "",
        region: str = "",
        ca_cert: str = "",
    ) -> None:
        settings = Settings(address, token, namespace, region, {"ca-cert": ca_cert} if ca_cert else {})
        settings.complete(context, os.environ)
        #: only what the user has chosen, because that overrides a job file.
        self._chosen = Scope("" if settings.namespace == "*" else settings.namespace, settings.region)
        self._scope = Scope(self._chosen.namespace or "default", settings.region)
        self._connection = Connection(settings)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *about: object) -> None:
        self.close()

    def close(self) -> None:
        self._connection.close()

    def run(self, file: str | os.PathLike[str], variables: Mapping[str, object] | None = None) -> Job:
        """Submit a job file, and upload the folders that it names."""
        with _local_errors(f"the job file {file} cannot be read: "):
            text = read_text(Path(file).read_bytes())
        assignments = (_assignment(name, value) for name, value in (variables or {}).items())
        return self._submit(text, "".join(assignments), Path(file).parent, os.fspath(file))

    def dispatch(self, job: Job | str, meta: Mapping[str, str] | None = None, payload: bytes = b"") -> Job:
        """Launch a parameterized job, and return the launch."""
        job = self._job(job)
        body = {"Meta": dict(meta or {}), "Payload": base64.b64encode(payload).decode()}
        # with a token, a request whose answer was lost can be repeated
        query = {"idempotency_token": str(uuid.uuid4())}
        answer = self._ask("PUT", "/v1/job/{}/dispatch", job, query=query, json=body)
        return dataclasses.replace(job, id=answer["DispatchedJobID"], version=None)

    def batch(
        self,
        command: Sequence[str | PurePath],
        *,
        each: str | None = None,
        inputs: Iterable[str | PurePath] | None = None,
        output: str | os.PathLike[str] = "",
        folder: str | os.PathLike[str] = ".",
        include: Sequence[str] = (),
        image: str = "",
        max_running: int = 0,
        memory: int = 0,
        cpu: float = 0,
        gpus: int = 0,
        timeout: float = 0,
        retries: int = 0,
        env: Mapping[str, str] | None = None,
        node_pool: str = "",
        name: str = "",
    ) -> Job:
        """Like `encamp batch run -detach`. `each` is a pattern, `memory` is in MB, and `timeout` in seconds."""
        if isinstance(command, str):
            raise InvalidInput('`command` must be a list of words, such as ["python", "main.py", "{}"]')
        _require((str, os.PathLike), "a path", output=output, folder=folder)
        _require((str,), "a string", each=each or "", image=image, node_pool=node_pool, name=name)
        _require((int,), "a whole number", max_running=max_running, memory=memory, gpus=gpus, retries=retries)
        _require((int, float), "a number", cpu=cpu, timeout=timeout)
        _require((Mapping,), "a dictionary", env=env or {})
        variables = dict(env or {})
        top = Path(folder).resolve()
        output = PurePath(os.path.relpath(top / output, top)).as_posix() if output else ""
        listed = _inputs(top, each, inputs, output)
        values = dict(zip(_texts("env", variables), _texts("env", variables.values()), strict=True))
        # a node puts the Python environment into PATH
        plain = {"PATH": values.pop("PATH")} if "PATH" in values else {}
        wishes = {
            "Command": _texts("command", command),
            "Inputs": listed,
            "Name": name,
            "FolderName": os.fsencode(top.name).decode(errors="ignore"),
            "Include": _texts("include", [include] if isinstance(include, (str, PurePath)) else include),
            "Output": output,
            "Image": image,
            "Env": plain,
            "EncryptedEnv": sorted(values),
            "NodePool": node_pool,
            "MaxRunning": max_running,
            "MemoryMB": memory,
            "Cpus": cpu,
            "Gpus": gpus,
            "Timeout": int(timeout * _NS_PER_S),
            "Retries": retries,
        }
        described = self._connection.request("PUT", "/v1/encamp/batch/job-file", self._scope, json=wishes)
        return self._submit(described.json()["Text"], "", top, values=values)

    def _submit(
        self, text: str, variables: str, folder: Path, file: str = "", values: Mapping[str, str] | None = None
    ) -> Job:
        """Without a file, the job is a new one of `batch`. `values`: for its `encrypted_env`."""
        is_new = not file
        source = {"JobHCL": text, "Variables": variables}
        spec = self._connection.request("PUT", "/v1/jobs/parse", self._scope, json=source).json()
        if values and not spec["TaskGroups"][0]["Tasks"][0].get("EncryptedEnv"):
            raise EncampError(
                "nothing was submitted: an agent of encamp 0.6 would leave `env` out; upgrade it"
            )
        namespace = self._chosen.namespace or spec["Namespace"] or "default"
        region = self._chosen.region or spec["Region"] or ""
        job = Job(spec["ID"], namespace, _output_of(spec, folder), region)
        self._upload_folders(job, spec, folder, file)
        submission = {"Source": text, "Format": "hcl2", "Variables": variables}
        body = {"Job": spec, "Submission": submission, "EnforceIndex": is_new, "EncryptedEnv": values}
        answer = self._ask("PUT", "/v1/jobs", job, json=body, may_repeat=not is_new)
        if answer["Warnings"]:
            warnings.warn(answer["Warnings"], stacklevel=3)
        return dataclasses.replace(job, version=answer["Version"])

    def _upload_folders(self, job: Job, spec: Mapping[str, Any], folder: Path, file: str) -> None:
        """Writes the ids of the uploads into `spec`."""
        for group, workspace in _workspaces(spec):
            if not workspace.get("Upload"):
                workspace["Upload"] = self._upload_workspace(
                    job, folder / workspace["Source"], group, workspace, file
                )
        for artifact in _folder_artifacts(spec):
            source = artifact["GetterSource"]
            name = f"{job.id}/{source.removeprefix('./')}"
            with _local_errors(f"the folder {folder / source} cannot be uploaded: "):
                files, left_out = artifact_files(str(folder / source))
            if left_out:
                warnings.warn(
                    f"the env files of {source} are not uploaded: {', '.join(left_out)}", stacklevel=4
                )
            artifact["Upload"] = self._upload(job, name, folder / source, files)

    def _upload_workspace(
        self, job: Job, folder: Path, group: Mapping[str, Any], workspace: Mapping[str, Any], file: str = ""
    ) -> str:
        output, include = workspace.get("Output") or "", workspace.get("Include") or ()
        files = project_files(
            str(folder),
            group.get("Inputs") or (),
            output,
            include,
            file,
            virtualenv=bool(workspace.get("Virtualenv")),
        )
        return self._upload(job, job.id, folder, files)

    def _upload(self, job: Job, name: str, folder: Path, files: Iterable[File]) -> str:
        with _local_errors(f"the folder {folder} cannot be uploaded: "):
            return upload(self._connection, _scope_of(job), job.id, name, files)

    def outcome(self, job: Job | str, *, version: int | None = None, timeout: float | None = None) -> Outcome:
        """Whether a version has worked: by default the one that `run` has submitted, or else the current one.

        It waits while that version or its automatic revert is under way, for `timeout` seconds at most.
        """
        job = self._job(job)
        version = job.version if version is None else version
        query: dict[str, Any] = {} if version is None else {"version": version}
        until = time.monotonic() + (timeout if timeout is not None else float("inf"))
        while True:
            patience_s = min(_WAIT_PATIENCE_S, until - time.monotonic())
            answer = self._ask("GET", "/v1/encamp/job/{}/outcome", job, query=query, patience_s=patience_s)
            outcome, left_s = Outcome.from_json(answer), until - time.monotonic()
            if "under-way" not in (outcome.verdict, outcome.revert) or left_s <= 0:
                return outcome
            query.setdefault("version", outcome.version)
            query |= {"index": answer["Index"], "wait": f"{math.ceil(1000 * min(left_s, _BLOCK_S))}ms"}

    def status(self, job: Job | str) -> Status:
        """How far a batch job has got."""
        return Status.from_json(self._progress(self._job(job), {"failures": True}))

    def wait(
        self,
        job: Job | str,
        *,
        timeout: float | None = None,
        check: bool = True,
        output: str | os.PathLike[str] | None = None,
    ) -> Status:
        """Wait for the end of a batch job, and write its results to `output`, by default to `job.output`.

        Raises JobFailed unless all of it has succeeded, or `check` is false; WaitTimeout after `timeout` seconds.
        """
        job = self._job(job)
        path = Path(output) if output is not None else job.output
        receiver = Receiver(self._connection, _scope_of(job), path) if path is not None else None
        until = time.monotonic() + (timeout if timeout is not None else float("inf"))
        status = self._follow(job, receiver, until)
        if receiver is not None:
            for conflict in receiver.folder.conflicts:
                warnings.warn(str(conflict), stacklevel=2)
            if receiver.losses:
                raise EncampError("\n".join([*receiver.losses[:_LOSSES_SHOWN], "another `wait` tries again"]))
        if not status.is_over:
            raise WaitTimeout(status)
        if check and not status.ok:
            raise JobFailed(status)
        return status

    def _follow(self, job: Job, receiver: Receiver | None, until: float) -> Status:
        """Returns at the end of the job, or at `until`. All results that the status counts have arrived."""
        results_query = {"results_after": 0} if receiver is not None else {}
        is_last = False
        while True:
            patience_s = min(_WAIT_PATIENCE_S, until - time.monotonic())
            # the failures can be long, so only the last request asks for them
            progress = self._progress(job, results_query | {"failures": is_last}, patience_s)
            if receiver is not None:
                results_query["results_after"] = progress["Cursor"]
                receiver.receive(progress["Results"] or (), patience_s)
            has_ended = progress["IsOver"] or time.monotonic() >= until
            if has_ended and is_last:
                if receiver is None and progress["Output"] and progress["Succeeded"]:
                    warnings.warn(
                        f'the results of job "{job.id}" were not fetched; pass `output`', stacklevel=3
                    )
                return Status.from_json(progress)
            is_last = has_ended
            if not has_ended:
                time.sleep(_POLL_S)

    def _progress(self, job: Job, query: dict[str, Any], patience_s: float = PATIENCE_S) -> Any:
        try:
            return self._ask("GET", "/v1/encamp/job/{}/progress", job, query=query, patience_s=patience_s)
        except InvalidInput as error:
            # such as an unknown region; the refusal of a kind of job has no name
            if error.cause:
                raise
            raise InvalidInput(f"`wait` and `status` need a batch job or a launch, but {error}") from None

    def retry(
        self,
        job: Job | str,
        *,
        memory: int = 0,
        timeout: float = 0,
        max_running: int = 0,
        folder: str | os.PathLike[str] | None = None,
    ) -> Job:
        """Run again what has failed. `folder`: upload this one first, so that it runs with your changes."""
        job = self._job(job)
        body: dict[str, Any] = {
            "MemoryMB": memory,
            "Timeout": int(timeout * _NS_PER_S),
            "MaxRunning": max_running,
        }
        if folder is not None:
            workspaces = list(_workspaces(self._ask("GET", "/v1/job/{}", job)))
            if len(workspaces) != 1:
                raise InvalidInput(
                    f'`folder` needs a job with one workspace, and "{job.id}" has {len(workspaces)}'
                )
            body["Upload"] = self._upload_workspace(job, Path(folder), *workspaces[0])
        self._ask("PUT", "/v1/encamp/job/{}/retry", job, json=body, may_repeat=False)
        return dataclasses.replace(job, version=None)

    def stop(self, job: Job | str) -> None:
        """Stop a job. The results of a batch job stay, and `retry` continues it."""
        job = self._job(job)
        # as in Nomad, the API stops an unknown job without an error
        self._ask("GET", "/v1/job/{}/summary", job)
        self._ask("DELETE", "/v1/job/{}", job)

    def logs(self, job: Job | str, *, number: int | None = None, stderr: bool = False) -> str:
        """The output so far of the newest allocation of each number, in order; or of one `number`."""
        job = self._job(job)
        allocs = self._ask("GET", "/v1/job/{}/allocations", job)
        if not allocs:
            # an unknown job has an empty list, too
            self._ask("GET", "/v1/job/{}/summary", job)
        allocs.sort(key=lambda alloc: alloc["CreateIndex"])
        newest = {(alloc["TaskGroup"], _number_of(alloc)): alloc for alloc in allocs}
        chosen = [alloc for _, alloc in sorted(newest.items()) if number in (None, _number_of(alloc))]
        stream = "stderr" if stderr else "stdout"
        tasks = [(alloc["ID"], task) for alloc in chosen for task in sorted(alloc["TaskStates"] or ())]
        return "".join(at_once(lambda task: self._log(job, *task, stream), tasks))

    def _log(self, job: Job, alloc_id: str, task: str, stream: str) -> str:
        path = f"/v1/client/fs/logs/{alloc_id}"
        query = {"task": task, "type": stream, "plain": True}
        try:
            answer = self._connection.request("GET", path, _scope_of(job), query=query)
        except NotFound as error:
            has_not_started = error.cause == "no_log"
            if has_not_started:
                return ""
            raise
        return answer.content.decode(errors="replace")

    def _job(self, job: Job | str) -> Job:
        return Job(job, self._scope.namespace, region=self._scope.region) if isinstance(job, str) else job

    def _ask(self, method: str, path: str, job: Job, **options: Any) -> Any:
        """The JSON of the answer. The id of the job replaces `{}` in `path`."""
        path = path.format(quote(job.id, safe=""))
        return self._connection.request(method, path, _scope_of(job), **options).json()


def _scope_of(job: Job) -> Scope:
    return Scope(job.namespace, job.region)


def _number_of(alloc: Mapping[str, Any]) -> int:
    return int(alloc["Name"].rpartition("[")[2].removesuffix("]"))


def _require(kinds: tuple[type, ...], expected: str, **arguments: object) -> None:
    for name, value in arguments.items():
        is_endless = isinstance(value, float) and not math.isfinite(value)
        if not isinstance(value, kinds) or is_endless:
            raise InvalidInput(f"`{name}` must be {expected}, and not {type(value).__name__}")


def _texts(name: str, entries: object) -> list[str]:
    """Paths count as their text."""
    if not isinstance(entries, Iterable):
        raise InvalidInput(f"`{name}` must be a list, and not {type(entries).__name__}")
    texts = [entry.as_posix() if isinstance(entry, PurePath) else entry for entry in entries]
    for text in texts:
        if not isinstance(text, str):
            raise InvalidInput(
                f"`{name}` takes strings and paths, and no {type(text).__name__}; convert it with str()"
            )
    return texts


def _inputs(
    folder: Path, pattern: str | None, inputs: Iterable[str | PurePath] | None, output: str
) -> list[str]:
    if pattern is not None and inputs is not None:
        raise InvalidInput("`each` and `inputs` cannot be combined")
    if pattern is not None:
        with _local_errors():
            return matching_files(str(folder), pattern, output)
    if inputs is None:
        return []
    if isinstance(inputs, str):
        raise InvalidInput("`inputs` must be a list; `each` takes a pattern")
    listed = _texts("inputs", inputs)
    if not listed:
        raise InvalidInput("`inputs` is empty")
    return listed


def _workspaces(spec: Mapping[str, Any]) -> Iterator[tuple[dict[str, Any], dict[str, Any]]]:
    """Each with its group."""
    for group in spec["TaskGroups"] or ():
        for task in group["Tasks"] or ():
            if task.get("Workspace") is not None:
                yield group, task["Workspace"]


def _folder_artifacts(spec: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Those whose source is a folder beside the job file, and that name no upload yet."""
    for group in spec["TaskGroups"] or ():
        for task in group["Tasks"] or ():
            for artifact in task["Artifacts"] or ():
                source = artifact["GetterSource"]
                is_folder = source.partition("/")[0] in (".", "..") and "${" not in source
                if is_folder and not artifact.get("Upload"):
                    yield artifact


def _output_of(spec: Mapping[str, Any], folder: Path) -> Path | None:
    """The local folder for the results of a job, if it has any."""
    for _, workspace in _workspaces(spec):
        if workspace.get("Output"):
            return Path(folder, workspace["Source"], workspace["Output"]).absolute()
    return None


def _assignment(name: str, value: object) -> str:
    """A line of HCL in which the value has no templates."""
    try:
        text = json.dumps(value, ensure_ascii=False, allow_nan=False)
    except (TypeError, ValueError) as error:
        raise InvalidInput(f"the variable {name!r} needs a value that JSON has: {error}") from None
    literal = _ESCAPE_OR_SIGN.sub(lambda match: _HCL_ESCAPES.get(match[0], match[0]), text)
    return f"{name} = {literal}\n"


@contextmanager
def _local_errors(prefix: str = "") -> Iterator[None]:
    try:
        yield
    except (FolderError, NotText, OSError, UnicodeError) as error:
        raise InvalidInput(f"{prefix}{error}") from None

"""The client. The servers decide everything; it only carries requests, folders and results."""

from __future__ import annotations

import base64
import json
import os
import tempfile
import time
import uuid
import warnings
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path, PurePath
from typing import Any
from urllib.parse import quote

from ._folders import FolderError
from ._folders.results import Origin, OutputFolder
from ._folders.selection import matching_files
from .connection import Connection
from .errors import InvalidInput, JobFailed, WaitTimeout
from .model import Job, Status
from .settings import Settings
from .transfers import download, upload_folder

_POLL_S = 0.5
#: how long the cluster may be out of reach during a wait.
_PATIENCE_S = 900.0
_DAY_S = 24 * 3600.0
_NS_PER_S = 1_000_000_000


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
        self._namespace = settings.namespace or "default"
        self._connection = Connection(settings)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *about: object) -> None:
        self.close()

    def close(self) -> None:
        self._connection.close()

    def run(self, file: str | os.PathLike[str], variables: Mapping[str, object] | None = None) -> Job:
        """Submit a job file, and upload its workspace if it has one."""
        with _local_errors():
            text = Path(file).read_text(encoding="utf-8-sig")
        assignments = (f"{name} = {_hcl_value(value)}\n" for name, value in (variables or {}).items())
        return self._submit(text, "".join(assignments), Path(file).parent, is_new=False)

    def dispatch(self, job: str, meta: Mapping[str, str] | None = None, payload: bytes = b"") -> Job:
        """Launch a parameterized job."""
        body = {"Meta": dict(meta or {}), "Payload": base64.b64encode(payload).decode()}
        # with a token, a request whose answer was lost can be repeated
        query = {"idempotency_token": str(uuid.uuid4())}
        path = f"/v1/job/{quote(job, safe='')}/dispatch"
        answer = self._connection.request("PUT", path, self._namespace, query=query, json=body)
        return Job(answer.json()["DispatchedJobID"], self._namespace)

    def batch(
        self,
        command: Sequence[str],
        *,
        each: str | None = None,
        inputs: Iterable[str] | None = None,
        output: str = "",
        folder: str | os.PathLike[str] = ".",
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
        if isinstance(command, str) or isinstance(inputs, str) or None not in (each, inputs):
            raise InvalidInput("give the command as a list of words, and either `each` or a list of `inputs`")
        top = Path(folder).resolve()
        output = PurePath(output).as_posix() if output else ""
        with _local_errors():
            listed = matching_files(str(top), each, output) if each is not None else list(inputs or ())
        if inputs is not None and not listed:
            raise InvalidInput("`inputs` is empty")
        wishes = {
            "Command": list(command),
            "Inputs": listed,
            "Name": name,
            "FolderName": top.name,
            "Output": output,
            "Image": image,
            "Env": dict(env or {}),
            "NodePool": node_pool,
            "MaxRunning": max_running,
            "MemoryMB": memory,
            "Cpus": cpu,
            "Gpus": gpus,
            "Timeout": int(timeout * _NS_PER_S),
            "Retries": retries,
        }
        described = self._connection.request("PUT", "/v1/encamp/batch/job-file", self._namespace, json=wishes)
        return self._submit(described.json()["Text"], "", top, is_new=True)

    def _submit(self, text: str, variables: str, folder: Path, *, is_new: bool) -> Job:
        request = self._connection.request
        parsed = {"JobHCL": text, "Variables": variables}
        spec = request("PUT", "/v1/jobs/parse", self._namespace, json=parsed).json()
        job = Job(spec["ID"], spec.get("Namespace") or self._namespace)
        for group, workspace in _workspaces(spec):
            source = folder / (workspace.get("Source") or ".")
            workspace["Upload"] = self._upload(job, source, group, workspace)
            if workspace.get("Output"):
                job = Job(job.id, job.namespace, (source / workspace["Output"]).absolute())
        source_text = {"Source": text, "Format": "hcl2", "Variables": variables}
        body = {"Job": spec, "Submission": source_text, "EnforceIndex": is_new}
        answer = request("PUT", "/v1/jobs", job.namespace, json=body, may_repeat=not is_new).json()
        if answer.get("Warnings"):
            warnings.warn(answer["Warnings"], stacklevel=3)
        return job

    def _upload(self, job: Job, folder: Path, group: Mapping[str, Any], workspace: Mapping[str, Any]) -> str:
        inputs = group.get("Inputs") or ()
        with _local_errors(f"the folder {folder} cannot be uploaded: "):
            return upload_folder(self._connection, job, str(folder), inputs, workspace.get("Output") or "")

    def status(self, job: Job | str) -> Status:
        """How far a batch job has got."""
        return Status.from_json(self._progress(self._job(job), {"failures": True}))

    def wait(
        self,
        job: Job | str,
        *,
        timeout: float = 7 * _DAY_S,
        check: bool = True,
        output: str | os.PathLike[str] | None = None,
    ) -> Status:
        """Wait for the end of a batch job, and write its results to `output`, by default to `job.output`.

        Raises JobFailed unless all of it has succeeded, or `check` is false; WaitTimeout after `timeout` seconds.
        """
        job = self._job(job)
        path = Path(output) if output is not None else job.output
        folder = OutputFolder(str(path))
        received: set[str] = set()
        until = time.monotonic() + timeout
        cursor = 0 if path is not None else -1
        while True:
            patience_s = min(_PATIENCE_S, until - time.monotonic())
            progress = self._progress(job, {"results_after": cursor}, patience_s)
            if path is not None:
                cursor = progress["Cursor"]
                for result in progress["Results"] or ():
                    if result["AllocID"] not in received:
                        self._receive(job, result, path, folder)
                        received.add(result["AllocID"])
            if progress["IsOver"]:
                break
            if time.monotonic() > until:
                raise WaitTimeout(self.status(job))
            time.sleep(_POLL_S)
        for conflict in folder.conflicts:
            warnings.warn(str(conflict), stacklevel=2)
        status = self.status(job)
        if check and not status.ok:
            raise JobFailed(status)
        return status

    def _progress(self, job: Job, query: dict[str, Any], patience_s: float = 30.0) -> Any:
        path = f"/v1/encamp/job/{quote(job.id, safe='')}/progress"
        return self._connection.request("GET", path, job.namespace, query=query, patience_s=patience_s).json()

    def _receive(self, job: Job, result: Mapping[str, Any], path: Path, folder: OutputFolder) -> None:
        with _local_errors(f"the result of {result['Input']!r} was not written: "):
            path.mkdir(parents=True, exist_ok=True)
            with tempfile.TemporaryFile(dir=path) as archive:
                download(self._connection, job.namespace, result, archive, _PATIENCE_S)
                folder.add(Origin(result["Number"], result["Input"]), archive)

    def retry(self, job: Job | str, *, memory: int = 0, folder: str | os.PathLike[str] | None = None) -> Job:
        """Run again what has failed. `folder`: upload this one first, so that it runs with your changes."""
        job = self._job(job)
        quoted = quote(job.id, safe="")
        body: dict[str, Any] = {"MemoryMB": memory}
        if folder is not None:
            workspaces = list(
                _workspaces(self._connection.request("GET", f"/v1/job/{quoted}", job.namespace).json())
            )
            if len(workspaces) != 1:
                raise InvalidInput(
                    f'`folder` needs a job with one workspace, and "{job.id}" has {len(workspaces)}'
                )
            body["Upload"] = self._upload(job, Path(folder), *workspaces[0])
        self._connection.request(
            "PUT", f"/v1/encamp/job/{quoted}/retry", job.namespace, json=body, may_repeat=False
        )
        return job

    def stop(self, job: Job | str) -> None:
        """Stop a job. The results of a batch job stay, and `retry` continues it."""
        job = self._job(job)
        self._connection.request("DELETE", f"/v1/job/{quote(job.id, safe='')}", job.namespace)

    def logs(self, job: Job | str, *, number: int | None = None, stderr: bool = False) -> str:
        """The output so far of the newest allocation of each number, in order; or of one `number`."""
        job = self._job(job)
        request = self._connection.request
        listed = request("GET", f"/v1/job/{quote(job.id, safe='')}/allocations", job.namespace).json()
        newest = {
            (alloc["TaskGroup"], int(alloc["Name"].rpartition("[")[2].rstrip("]"))): alloc
            for alloc in sorted(listed, key=lambda alloc: alloc["CreateIndex"])
        }
        parts = []
        for (_, index), alloc in sorted(newest.items()):
            for task in sorted(alloc["TaskStates"] or ()) if number in (None, index) else ():
                query = {"task": task, "type": "stderr" if stderr else "stdout", "plain": True}
                parts.append(
                    request("GET", f"/v1/client/fs/logs/{alloc['ID']}", job.namespace, query=query).content
                )
        return b"".join(parts).decode(errors="replace")

    def _job(self, job: Job | str) -> Job:
        return Job(job, self._namespace) if isinstance(job, str) else job


def _workspaces(spec: Mapping[str, Any]) -> Iterator[tuple[dict[str, Any], dict[str, Any]]]:
    """Each with its group."""
    for group in spec["TaskGroups"]:
        for task in group["Tasks"]:
            if task.get("Workspace") is not None:
                yield group, task["Workspace"]


def _hcl_value(value: object) -> str:
    return json.dumps(value, ensure_ascii=False).replace("${", "$${").replace("%{", "%%{")


@contextmanager
def _local_errors(prefix: str = "") -> Iterator[None]:
    try:
        yield
    except (FolderError, OSError, UnicodeError) as error:
        raise InvalidInput(f"{prefix}{error}") from None

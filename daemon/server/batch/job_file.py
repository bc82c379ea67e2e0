"""Writes the job file of `encamp batch run`, for the nodes that the cluster has. Pure."""

import math
import re
from collections.abc import Callable, Sequence

from daemon.api.batch import BatchJobRequest
from daemon.jobspec.rules.batch import OUTPUT_RULE, inputs_problem
from daemon.jobspec.source import Range, Source
from daemon.jobspec.writer import Writer, literal
from daemon.model.errors import InvalidInput
from daemon.model.node import Node
from daemon.model.runs.batch import FOLDER_META, INPUT_VARIABLE, WORK_DIR, folder_label, is_output_path
from daemon.model.scopes import ALL, Namespace
from plugins.durations import format_duration

MEMORY_MB = 512
#: two inputs share a core, so that it has work while one of them starts or ends.
CPUS = 0.5
#: so far below the default that a service may preempt an input. A single run does not wait behind all inputs.
_INPUTS_PRIORITY = 30
_RUN_PRIORITY = 35
_KILL_TIMEOUT = "30s"
_LOG_FILE_MB = 10
_GPU = "gpu"
_PLACEHOLDER = "{}"


def job_id_for(request: BatchJobRequest, suffix: str) -> str:
    words = re.findall(r"[a-z0-9]+", request.folder_name.lower())
    return request.name or f"{'-'.join(words)[:40] or 'batch'}-{suffix}"


def job_file(request: BatchJobRequest, job_id: str, namespace: Namespace, nodes: Sequence[Node]) -> str:
    """Raises: InvalidInput, also if none of the nodes could ever run it."""
    _check(request)
    pool = request.node_pool or namespace.default_pool
    driver, suitable = _driver_and_nodes(request, pool, nodes)
    core_mhz = min(node.node_resources.core_mhz for node in suitable)
    priority = _INPUTS_PRIORITY if request.inputs else _RUN_PRIORITY
    out = Writer(Range(Source("", ""), 0, 0))
    with out.block("job", job_id):
        out.set(
            type="batch", namespace=namespace.name, node_pool=request.node_pool or None, priority=priority
        )
        out.mapping("meta", {FOLDER_META: folder_label(request.folder_name)})
        with out.block("group", "inputs" if request.inputs else "run"):
            _write_policies(out, request)
            if namespace.restricted and driver == "exec":
                with out.block("network"):
                    out.set(mode="bridge")
            with out.block("task", "main"):
                _write_task(out, request, driver, core_mhz)
            _write_inputs(out, request.inputs)
    return "\n".join(out.lines) + "\n"


def _check(request: BatchJobRequest) -> None:
    if not request.command or not request.command[0]:
        raise InvalidInput("the command is missing")
    if problem := inputs_problem(request.inputs):
        raise InvalidInput(problem)
    if request.output and not is_output_path(request.output):
        raise InvalidInput(f"{OUTPUT_RULE}; {request.output!r} is not")
    if not request.inputs and _PLACEHOLDER in request.command:
        raise InvalidInput("the command has {}, but there are no inputs to put in its place")
    for name in ("max_running", "memory_mb", "cpus", "gpus", "timeout_ns", "retries"):
        value = getattr(request, name)
        if value < 0 or not math.isfinite(value):
            raise InvalidInput(f"{name} must be a positive number")


def _driver_and_nodes(request: BatchJobRequest, pool: str, nodes: Sequence[Node]) -> tuple[str, list[Node]]:
    """Nodes that are down or full count, because that may change."""
    left = [node for node in nodes if pool in (ALL, node.node_pool)]

    def narrow(is_suitable: Callable[[Node], bool], lack: str) -> None:
        nonlocal left
        left = list(filter(is_suitable, left))
        if not left:
            raise InvalidInput(f'no node of the pool "{pool}" {lack}; `encamp node status` lists the nodes')

    narrow(lambda node: True, "exists")
    if request.image:
        driver = "docker" if any(_has_driver(node, "docker") for node in left) else "podman"
        narrow(lambda node: _has_driver(node, driver), "has Docker or Podman, which an image needs")
    else:
        driver = "exec"
        narrow(
            lambda node: _has_driver(node, driver), "has the driver exec, which needs root and runc or crun"
        )
    if request.gpus:
        narrow(lambda node: _gpus_of(node) >= request.gpus, f"has {request.gpus} or more GPUs")
    memory_mb = request.memory_mb or MEMORY_MB
    narrow(
        lambda node: node.node_resources.memory_mb - node.reserved.memory_mb >= memory_mb,
        f"that is otherwise suitable has {memory_mb} MB of memory",
    )
    narrow(
        lambda node: node.node_resources.total_cores >= request.cpus,
        f"that is otherwise suitable has {request.cpus:g} CPUs",
    )
    return driver, left


def _has_driver(node: Node, name: str) -> bool:
    return name in node.drivers and node.drivers[name].detected


def _gpus_of(node: Node) -> int:
    return sum(len(device.instances) for device in node.node_resources.devices if device.type == _GPU)


def _write_policies(out: Writer, request: BatchJobRequest) -> None:
    out.set(
        max_running=request.max_running or None,
        max_run_duration=format_duration(request.timeout_ns) if request.timeout_ns else None,
    )
    with out.block("restart"):
        out.set(attempts=0, mode="fail")
    with out.block("reschedule"):
        out.set(attempts=request.retries, unlimited=False)
        if request.retries:
            out.set(delay="5s", delay_function="constant", interval="8760h")
    with out.block("ephemeral_disk"):
        out.set(size=(_log_files(request) + 1) * _LOG_FILE_MB)


def _write_task(out: Writer, request: BatchJobRequest, driver: str, core_mhz: int) -> None:
    out.set(driver=driver, kill_signal="SIGTERM", kill_timeout=_KILL_TIMEOUT)
    with out.block("workspace"):
        out.set(
            source=".",
            include=list(request.include) or None,
            output=request.output or None,
            virtualenv=True if driver == "exec" else None,
        )
    program, *args = _command_line(request)
    with out.block("config"):
        if driver == "exec":
            out.set(command=_in_workspace(program, request), args=args, work_dir=WORK_DIR, init=True)
        else:
            # as with `docker run`, the image's entry point gets the command
            out.set(image=_as_text(request.image), command=program, args=args, init=True)
        if driver == "docker":
            out.set(work_dir=WORK_DIR, pull_policy="missing")
        elif driver == "podman":
            out.set(working_dir=WORK_DIR)
    env = {"PYTHONUNBUFFERED": "1"}
    if driver == "exec":
        env |= {"HOME": "/tmp", "PYTHONPATH": f"{WORK_DIR}:{WORK_DIR}/src"}
    env |= {name: _as_text(value) for name, value in request.env.items()}
    out.set(encrypted_env=sorted(request.encrypted_env) or None)
    out.mapping("env", {name: value for name, value in env.items() if name not in request.encrypted_env})
    with out.block("resources"):
        out.set(cpu=max(1, int((request.cpus or CPUS) * core_mhz)), memory=request.memory_mb or MEMORY_MB)
        if request.gpus:
            with out.block("device", _GPU):
                out.set(count=request.gpus)
    with out.block("logs"):
        out.set(max_files=_log_files(request), max_file_size=_LOG_FILE_MB)


def _log_files(request: BatchJobRequest) -> int:
    """The output of a single run is often its result."""
    return 2 if request.inputs else 20


def _command_line(request: BatchJobRequest) -> list[str]:
    """Like xargs, it appends the input if the command has no place for it."""
    words = [_as_text(word) for word in request.command]
    if not request.inputs:
        return words
    if not any(_PLACEHOLDER in word for word in words):
        words.append(_PLACEHOLDER)
    return [word.replace(_PLACEHOLDER, f"${{{INPUT_VARIABLE}}}") for word in words]


def _as_text(word: str) -> str:
    """The node must not replace a `${...}` of the user's."""
    return word.replace("${", "${char.dollar}{")


def _in_workspace(program: str, request: BatchJobRequest) -> str:
    """The driver does not look for a program in its working directory."""
    is_path = "/" in program or request.command[0] == _PLACEHOLDER
    return f"{WORK_DIR}/{program.removeprefix('./')}" if is_path and not program.startswith("/") else program


def _write_inputs(out: Writer, inputs: Sequence[str]) -> None:
    if not inputs:
        return
    out.line("")
    out.line("inputs = [")
    for text in inputs:
        out.line(f"  {literal(text)},")
    out.line("]")

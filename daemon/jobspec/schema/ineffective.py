"""Warns about keys that have no effect because of another key in the same block. Pure.

Theory: this reads the blocks as they were written, not the job, because defaults are merged into the job and some of
these keys are dropped from it. A key with its default value causes no warning: JSON clients send every default.
Not here: keys that never have an effect (support.py), and keys that depend on other blocks (rules/).
"""

from collections.abc import Callable, Iterator

from daemon.jobspec.diagnostics import error, warning
from daemon.jobspec.schema.blocks import BlockDef
from daemon.jobspec.schema.job_builder import SHORT_OPERATORS
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.model.networking.service import Check

#: keys and inner blocks, why they have no effect, and what to do instead.
Finding = tuple[tuple[str, ...], str, str]

_HTTP_KEYS = ("path", "protocol", "method", "body", "header")
#: Nomad's clients fill these in: the vault block's signal with SIGHUP, the others from the enclosing block.
_FILLED_IN = {("vault", "change_signal"), ("service", "task"), ("check", "task")}


def warn_about_ineffective_keys(definition: BlockDef, fields: Fields, reader: Reader) -> None:
    """Add the warnings for all blocks inside this one."""
    for name, blocks in fields.blocks.items():
        rule, child = _RULES.get(name), definition.child(name)
        assert child is not None and child.block is not None
        for block in blocks:
            for keys, reason, advice in rule(block) if rule else ():
                for key in keys:
                    if _is_set(child.block, block, key, reader):
                        place = reader.places.get((*block.path, key), block.range)
                        reader.found.append(
                            warning(f'"{key}" has no effect: {reason}', place, suggestion=advice)
                        )
            for key in ("allow", "basic_auth") if name == "route" and not reader.api else ():
                if key in block.values and not block.values[key]:
                    place = reader.places.get((*block.path, key), block.range)
                    advice = "give it a value, or remove it if everybody may request the route"
                    reader.found.append(
                        error(f'"{key}" is empty, so it keeps no client out', place, suggestion=advice)
                    )
            warn_about_ineffective_keys(child.block, block, reader)


def _is_set(definition: BlockDef, block: Fields, key: str, reader: Reader) -> bool:
    """Whether the author chose a value other than the default."""
    if reader.api and (definition.name, key) in _FILLED_IN:
        return False
    if key in block.free:
        return bool(block.free[key].data)
    value = block.values.get(key) or block.blocks.get(key)
    # a service's `on_update` has no field: it is the default for its checks
    default = Check().on_update if key == "on_update" else getattr(definition.key(key), "initial", None)
    return bool(value) and str(value).lower() != str(default).lower()


def _word(block: Fields, key: str, default: str = "") -> str:
    return str(block.values.get(key) or default).lower()


def _check(block: Fields) -> Iterator[Finding]:
    kind = _word(block, "type")
    if kind not in ("http", "tcp", "grpc", "script"):
        return
    if kind != "http":
        yield _HTTP_KEYS, f"a {kind} check sends no HTTP request", 'remove it, or set type = "http"'
    if kind != "grpc":
        advice = 'use protocol = "https" for TLS' if kind == "http" else "remove it"
        yield ("grpc_use_tls",), "it applies only to grpc checks", advice
        yield ("grpc_service",), "it applies only to grpc checks", 'remove it, or set type = "grpc"'
    # an http check may be redirected to https
    if kind != "http" and not (kind == "grpc" and block.values.get("grpc_use_tls")):
        advice = "set grpc_use_tls = true" if kind == "grpc" else "remove it"
        yield ("tls_skip_verify", "tls_server_name"), "this check does not use TLS", advice
    if kind == "script":
        yield ("port", "address_mode", "expose"), "a script check makes no connection", "remove it"
    else:
        yield ("task",), "only a script check runs in a task", "remove it"


def _service(block: Fields) -> Iterator[Finding]:
    checks = block.blocks.get("check", [])
    if not checks:
        yield ("check_restart", "on_update"), "the service has no check", "add a check block"
    if not any(_word(each, "type") == "script" for each in checks):
        yield ("task",), "the service has no script check", "remove it"


def _check_restart(block: Fields) -> Iterator[Finding]:
    if not block.values.get("limit"):
        yield ("grace", "ignore_warnings"), "without a limit, the task is never restarted", "e.g. limit = 3"


def _change_signal(block: Fields, default_mode: str) -> Iterator[Finding]:
    if (mode := _word(block, "change_mode", default_mode)) != "signal":
        yield ("change_signal",), f'change_mode is "{mode}"', 'set change_mode = "signal"'


def _template(block: Fields) -> Iterator[Finding]:
    mode, script = _word(block, "change_mode", "restart"), block.one("change_script")
    scripts = () if script and script.values.get("run_on_first_render") else ("change_script",)
    if block.values.get("once"):
        modes = () if mode == "noop" else ("change_mode",)
        keys = (*modes, "change_signal", *scripts, "rolling", "splay")
        yield keys, "with once = true, the file does not change while the task runs", "remove one of them"
        return
    yield from _change_signal(block, mode)
    if mode != "script":
        yield scripts, f'change_mode is "{mode}"', 'set change_mode = "script"'
    if mode != "restart":
        yield ("rolling",), f'change_mode is "{mode}"', 'remove it, or set change_mode = "restart"'
    if mode == "noop":
        yield ("splay",), 'change_mode is "noop"', "remove it"


def _identity(block: Fields) -> Iterator[Finding]:
    yield from _change_signal(block, "noop")
    if not block.values.get("ttl"):
        yield ("change_mode",), "a token without a ttl is never renewed", 'e.g. ttl = "1h"'


def _logs(block: Fields) -> Iterator[Finding]:
    if block.values.get("disabled"):
        yield ("max_files", "max_file_size", "rate_limit"), "logs are disabled", "remove one of them"


def _lifecycle(block: Fields) -> Iterator[Finding]:
    if block.values.get("hook") == "poststop":
        yield ("sidecar",), "a poststop task starts after the main tasks have terminated", "remove it"


def _comparison(block: Fields) -> Iterator[Finding]:
    for short in block.values.keys() & {*SHORT_OPERATORS, "distinct_hosts"}:
        yield ("value",), f"{short} has its own value", "remove it"
    if "distinct_hosts" in block.values or block.values.get("operator") == "distinct_hosts":
        advice = "use distinct_property for an attribute of nodes"
        yield ("attribute",), "distinct_hosts compares the nodes themselves", advice
    if "distinct_property" in block.values:
        yield ("attribute",), "distinct_property names the attribute", "remove it"


_RULES: dict[str, Callable[[Fields], Iterator[Finding]]] = {
    "check": _check,
    "service": _service,
    "check_restart": _check_restart,
    "template": _template,
    "vault": lambda block: _change_signal(block, "restart"),
    "identity": _identity,
    "logs": _logs,
    "lifecycle": _lifecycle,
    "constraint": _comparison,
    "affinity": _comparison,
}

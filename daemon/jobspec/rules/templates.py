"""Rules for the templates, secrets and actions of a task. Pure."""

import posixpath
import re
from collections import Counter

from daemon.jobspec.rules.policies import one_of
from daemon.jobspec.rules.problem import Report, step
from daemon.jobspec.rules.signals import check_signal
from daemon.model.job import Action, Task
from daemon.model.security.credentials import Secret, SecretConfig
from daemon.model.template import Template
lazy from daemon.jobspec.rules.destinations import place_in_allocation, warn_if_hidden
lazy from daemon.template.faults import TemplateFault
lazy from daemon.template.nodes import functions_of
lazy from daemon.template.render import Options, read

_NAME = re.compile(r"[A-Za-z0-9_-]{1,128}")
_LETTERS = "use 1 to 128 letters, digits, _ and -"
#: functions that give values of variables.
_OF_SECRETS = {"nomadVar", "secret", "pkiCert", "key"}
_ON_DISK = re.compile(r"(?!/?secrets/|\$\{NOMAD_SECRETS_DIR\}/).")
_MODES = ("restart", "signal", "script", "noop")


def check_templates(task: Task, report: Report) -> None:
    seen = Counter(template.destination for template in task.templates)
    for at, template in enumerate(task.templates):
        inner = report.below(f"template[{at}]")
        if template.destination and seen[template.destination] > 1:
            inner.error("destination", f'two templates write "{template.destination}"')
        _check_template(task, template, inner)


def check_secrets_and_actions(task: Task, report: Report) -> None:
    """Check the blocks that have names."""
    seen: Counter[tuple[str, str]] = Counter()
    for kind, named in (("secret", task.secrets), ("action", task.actions)):
        for each in named:
            seen[kind, each.name] += 1
            inner = report.below(step(kind, each.name, seen[kind, each.name]))
            inner.need(seen[kind, each.name] == 1, "", f'the task has two blocks {kind} "{each.name}"')
            inner.need(
                _NAME.fullmatch(each.name) is not None,
                "",
                f'"{each.name}" is not a valid name for the block {kind}',
                _LETTERS,
            )
            if isinstance(each, Action):
                inner.need(bool(each.command), "command", "an action needs a command")
                continue
            _check_secret(task, each, inner)


def _check_secret(task: Task, secret: Secret, report: Report) -> None:
    config, is_vault = secret.config or SecretConfig(), secret.provider == "vault"
    message = f'secrets are read from variables or from Vault, not from "{secret.provider}"'
    report.need(is_vault or secret.provider == "nomad", "provider", message, 'provider = "nomad" or "vault"')
    message = 'the provider "vault" needs a vault block in the task, its group or its job'
    report.need(not is_vault or task.vault is not None, "provider", message, "vault {}")
    report.need(bool(secret.path.strip("/")), "path", "a secret needs the path of a variable")
    inner = report.below("config")
    is_name = not config.namespace or _NAME.fullmatch(config.namespace) is not None
    inner.need(is_name, "namespace", "this is not the name of a namespace")
    inner.need(not (is_vault and config.namespace), "namespace", "set Vault's namespace in the vault block")
    inner.need(is_vault or not config.engine, "engine", 'engine belongs to the provider "vault"')


def _check_template(task: Task, template: Template, report: Report) -> None:
    has_data_and_source = template.data and template.source
    advice = 'set data = "..." to the template\'s text, or source = "..." to the path of a file'
    report.need(not has_data_and_source, "source", "a template cannot have both data and a source", advice)
    is_unmarked = (template.secret or template.value_id) and not template.encrypted
    report.need(not is_unmarked, "secret", "only an encrypted template has a secret")
    if template.encrypted:
        is_other = template.data or template.source or template.env or template.directory
        report.need(not is_other, "encrypted", "an encrypted template has no data, source, env or directory")
    elif template.directory:
        is_valid_directory = posixpath.normpath(template.destination).startswith("local/") and not (
            template.data or template.source or template.env
        )
        report.need(
            is_valid_directory,
            "directory",
            "a directory needs a destination below local/, and no data, source or env",
        )
    else:
        report.need(bool(template.data or template.source), "", "a template needs data or a source", advice)
    check_path(task, template.destination, "destination", report)
    if not template.env:
        warn_if_hidden(task, template.destination, "destination", report)
    if template.source:
        check_path(task, template.source, "source", report)
    one_of(report, "change_mode", template.change_mode, _MODES)
    if template.change_mode == "signal":
        report.need(
            not template.env,
            "change_mode",
            "changed environment variables take effect only when the task restarts",
            'change_mode = "restart"',
        )
        check_signal(template.change_signal, "change_signal", report)
    script = template.change_script
    has_script = script is not None and bool(script.command)
    if template.change_mode == "script":
        report.need(
            has_script, "change_script", 'change_mode = "script" needs a change_script with a command'
        )
    report.need(template.splay_ns >= 0, "splay", "splay cannot be negative")
    is_octal_mode = (
        template.perms.isdigit() and not set(template.perms) & set("89") and int(template.perms, 8) <= 0o777
    )
    report.need(is_octal_mode, "perms", f'"{template.perms}" is not a valid file mode', 'e.g. perms = "0600"')
    if template.wait is not None:
        lowest, highest = template.wait.min_ns, template.wait.max_ns
        is_valid_range = lowest >= 0 and (not highest or lowest <= highest)
        report.need(is_valid_range, "wait", "min of wait cannot be negative, or more than max")
    if template.data:
        _check_text(template, report)


def check_path(task: Task, path: str, key: str, report: Report) -> None:
    """Check that a path stays inside the allocation, as far as it is known before the task runs."""
    if not path:
        report.error(key, f"a template needs a {key}", f'{key} = "local/app.conf"')
        return
    shown = place_in_allocation(task, path)
    if "\0" in path or ("${" not in path and (shown == "." or shown.startswith(".."))):
        report.error(key, f'"{path}" points outside the directory of the allocation')


def _check_text(template: Template, report: Report) -> None:
    """Find errors of the template language before a node does."""
    try:
        tree = read(template.data, Options(left=template.left_delimiter, right=template.right_delimiter))
    except TemplateFault as fault:
        report.error("data", f"line {fault.line(template.data)} of the template: {fault.message}")
        return
    if functions_of(tree) & _OF_SECRETS and _ON_DISK.match(posixpath.normpath(template.destination)):
        name = posixpath.basename(template.destination)
        report.warn(
            "destination",
            "this template writes values of variables to the node's disk",
            f'destination = "secrets/{name}" keeps them in memory',
        )

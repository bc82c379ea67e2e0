"""The base of all commands, on top of click: single-dash long options, global flags, lazy loading, examples.

Theory: every long option exists as `-name` and `--name`, as Nomad's users type it; the help shows the first form. Flags
are never bundled: `-fn` is a flag named "fn". So the error for a misspelt option contains its whole name and a
suggestion. Every group and command accepts the global flags. A group reads its commands from the registry, and imports
a command only when it is called.
"""

import os
import sys
from collections.abc import Callable, Collection, Iterable, Sequence
from functools import cache
from importlib import import_module
from typing import Any, NoReturn
lazy import difflib

import click

from daemon.cli.connection.settings import TLS_OPTIONS, Settings
from daemon.cli.registry import ALIASES, DEFAULTS, LINUX_ONLY, MISSING, SECTIONS, Entry, child
from daemon.cli.terminal import result_filters as shaping
from daemon.cli.terminal.console import Console, PipeClosed
from daemon.model.errors import EncampError, InvalidInput
lazy from daemon.cli import other_tools as foreign
lazy from daemon.cli.terminal import complain

GLOBAL_HELP = (
    "Global options: -context -address -key-file -token -region -namespace -stale -no-color -force-color; "
    "see `encamp --help`."
)


Decorator = Callable[[Callable[..., Any]], Callable[..., Any]]


class _QuickOption(click.Option):
    """Its help is one line. To dedent that, click would import `inspect`, which is slow."""

    def __init__(self, *args: Any, help: str | None = None, **settings: Any) -> None:
        super().__init__(*args, **settings)
        self.help = help


@cache
def _help_option(*names: str) -> click.Option:
    [option] = click.help_option(*names, "wants_help", cls=_QuickOption)(click.Command(None)).params
    assert isinstance(option, click.Option)
    return option


class Option(_QuickOption):
    """An option that the help shows with a single dash."""

    def get_help_record(self, ctx: click.Context) -> tuple[str, str] | None:
        """Both columns of the option's help, without the `--name` form."""
        record = super().get_help_record(ctx)
        if record is None:
            return None
        left = ", ".join(_without_twins(self.opts))
        if self.secondary_opts:
            left += f"/{_without_twins(self.secondary_opts)[0]}"
        if not self.is_flag and not self.count:
            left += f" {self.make_metavar(ctx)}"
        return left, record[1]


def _without_twins(names: Sequence[str]) -> list[str]:
    return [name for name in names if not name.startswith("--") or name[1:] not in names]


def option(*names: str, **settings: Any) -> Decorator:
    """Declare `-name` and `--name`; a word without a dash at the end is the parameter's name."""
    declared: list[str] = []
    for name in names:
        declared.append(name)
        if name.startswith("-") and len(name) > 2:
            declared.append("/".join(f"-{part}" for part in name.split("/")))
    return click.option(*declared, cls=Option, **settings)


def option_group(*declared: Decorator) -> Decorator:
    """One decorator for several options, in the order of the help."""

    def decorate(function: Callable[..., Any]) -> Callable[..., Any]:
        for each in reversed(declared):
            function = each(function)
        return function

    return decorate


def json_option(function: Callable[..., Any]) -> Callable[..., Any]:
    """`-json`, and `-t`, which formats that JSON."""
    kept: dict[str, Any] = {"expose_value": False, "is_eager": True, "callback": shaping.keep}
    function = option(
        "-t", "template", metavar="TEMPLATE", help="Print the JSON through a Go template.", **kept
    )(function)
    return option("-json", "as_json", is_flag=True, help="Print JSON.", callback=_wants_json)(function)


def _wants_json(ctx: click.Context, _: click.Parameter, value: bool) -> bool:
    return value or shaping.TEMPLATE in ctx.meta


filter_option = option(
    "-filter",
    metavar="EXPRESSION",
    help='List only items that match an expression, such as `Status == "running"`.',
    expose_value=False,
    callback=shaping.keep,
)
eval_priority_option = option(
    "-eval-priority",
    "priority",
    type=click.IntRange(1, 100),
    help="Priority of the evaluation. Default: the job's.",
)
check_settings_option = option(
    "-check-index",
    "check",
    type=click.IntRange(min=0),
    help="Change the settings only if their modify index has this value.",
)
short_option = option("-short", "is_short", is_flag=True, help="Show only the first section.")
verbose_option = option("-verbose", is_flag=True, help="Print full ids and all details.")


def meta_of(pairs: Iterable[str]) -> dict[str, str]:
    """The values of a repeated `-meta KEY=VALUE`. Raises: InvalidInput."""
    meta = {}
    for pair in pairs:
        key, equals, value = pair.partition("=")
        if not equals or not key:
            raise InvalidInput(f"-meta {pair!r}: write KEY=VALUE")
        meta[key] = value
    return meta


def changes_to(settings: Any, options: dict[str, Any]) -> dict[str, Any]:
    """The options that were given and are named after a field of this struct. Durations become nanoseconds."""
    return {
        name: int(value * 1e9) if name.endswith("_ns") else value
        for name, value in options.items()
        if value is not None and name in settings.__struct_fields__
    }


@cache
def _global_params() -> list[click.Parameter]:
    def keep(name: str, fixed: Any = None) -> Callable[[click.Context, click.Parameter, Any], None]:
        def callback(ctx: click.Context, _: click.Parameter, value: Any) -> None:
            if value:
                setattr(settings_of(ctx), name, value if fixed is None else fixed[0])

        return callback

    def keep_tls(ctx: click.Context, parameter: click.Parameter, value: Any) -> None:
        if value:
            settings_of(ctx).tls[parameter.opts[0].lstrip("-")] = str(value)

    def make(name: str, help_: str, callback: Any, **more: Any) -> click.Parameter:
        return Option([f"-{name}", f"--{name}"], help=help_, expose_value=False, callback=callback, **more)

    return [
        make(
            "context", "Saved connection settings to use (ENCAMP_CONTEXT).", keep("context"), metavar="NAME"
        ),
        make(
            "address",
            "Address of the agent, or a comma-separated list (ENCAMP_ADDR).",
            keep("address"),
            metavar="ADDR",
        ),
        make(
            "key-file",
            "Key file, for agents on other machines (ENCAMP_KEY_FILE).",
            keep("key_file"),
            metavar="FILE",
        ),
        make("token", "Secret of an ACL token (ENCAMP_TOKEN, NOMAD_TOKEN).", keep("token"), metavar="SECRET"),
        make("region", "Region of the request (ENCAMP_REGION).", keep("region"), metavar="NAME"),
        make(
            "namespace",
            "Namespace; `*` lists all namespaces (ENCAMP_NAMESPACE).",
            keep("namespace"),
            metavar="NAME",
        ),
        make(
            "stale",
            "Allow a response from any server, even without a leader. The data may be out of date.",
            keep("stale", [True]),
            is_flag=True,
        ),
        make("no-color", "Never use colours.", keep("color", [False]), is_flag=True),
        make("force-color", "Always use colours.", keep("color", [True]), is_flag=True),
        *(
            make(name, f"{help_} (ENCAMP_{variable}).", keep_tls, metavar=takes or None, is_flag=not takes)
            for name, (variable, takes, help_) in TLS_OPTIONS.items()
        ),
    ]


def _show_version(ctx: click.Context, _: click.Parameter, value: bool) -> None:
    if value and not ctx.resilient_parsing:
        ctx.invoke(load(next(entry for entry in child("") if entry.name == "version")))
        ctx.exit()


def settings_of(ctx: click.Context) -> Settings:
    """The Settings object of this call."""
    return ctx.find_root().ensure_object(Settings)


def current_settings() -> Settings:
    """The settings of the running command, completed from the environment and the context."""
    settings = settings_of(click.get_current_context())
    settings.merge_environment(os.environ)
    return settings


def current_console() -> Console:
    """A console for the running command, if that has no session."""
    return Console(settings_of(click.get_current_context()).color)


class _Common(click.Command):
    """The common part of commands and groups: global flags, and precise errors for wrong options."""

    def __init__(self, *args: Any, **settings: Any) -> None:
        super().__init__(*args, **settings)
        self.global_params = _global_params()

    def get_help_option(self, ctx: click.Context) -> click.Option:
        return _help_option(*self.get_help_option_names(ctx))

    def get_params(self, ctx: click.Context) -> list[click.Parameter]:
        """The command's own parameters, then the global ones."""
        return [*super().get_params(ctx), *self.global_params]

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Refuse unknown options, before click reads them letter by letter."""
        if not ctx.resilient_parsing:
            self._check_options(ctx, args)
            args = self._switched(ctx, args)
        return super().parse_args(ctx, args)

    def _switched(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Replace `-i=false` with the flag that it means: `-no-i`, or nothing for a flag that is off by default."""
        flags = {
            name: param
            for param in self.get_params(ctx)
            if isinstance(param, click.Option) and param.is_flag
            for name in param.opts
        }
        switched: list[str] = []
        for at, arg in enumerate(args):
            if arg == "--" or (not arg.startswith("-") and not ctx.allow_interspersed_args):
                return [*switched, *args[at:]]
            name, equals, value = arg.partition("=")
            if not equals or name not in flags:
                switched.append(arg)
            elif name.lstrip("-") == "tail" and value.isdecimal():
                # as Docker and kubectl write it
                switched += ["-n", value]
            elif value.lower() not in ("true", "false"):
                raise click.BadOptionUsage(name, f"{name} is true or false, not {value!r}.", ctx)
            elif value.lower() == "true":
                switched.append(name)
            else:
                switched += flags[name].secondary_opts[:1]
        return switched

    def _check_options(self, ctx: click.Context, args: Sequence[str]) -> None:
        known: dict[str, click.Option | None] = {
            name: param
            for param in self.get_params(ctx)
            if isinstance(param, click.Option)
            for name in (*param.opts, *param.secondary_opts)
        }
        known.update(dict.fromkeys(("-h", "-help", "--help")))
        rest = iter(args)
        for arg in rest:
            if arg == "--" or (not arg.startswith("-") and not ctx.allow_interspersed_args):
                return
            if not arg.startswith("-") or arg == "-":
                continue
            name, equals, _ = arg.partition("=")
            if name not in known:
                if name[:2] in known and name[2:].isdigit():
                    continue
                _refuse_option(ctx, name, known)
            param = known[name]
            if param is not None and not equals and not param.is_flag and not param.count:
                next(rest, None)

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """The options of this command. Only the top level lists the global options in full."""
        show_all = ctx.parent is None
        rows = [
            record
            for param in self.get_params(ctx)
            if (show_all or param not in self.global_params)
            and (record := param.get_help_record(ctx)) is not None
        ]
        if isinstance(self, click.Group):
            self.format_commands(ctx, formatter)
        if rows:
            with formatter.section("Options"):
                formatter.write_dl(rows)
        if not show_all:
            formatter.write_paragraph()
            formatter.write_text(GLOBAL_HELP)


def _refuse_option(ctx: click.Context, name: str, known: Collection[str]) -> NoReturn:
    if advice := foreign.option_advice(f"-{name.lstrip('-')}", known, ctx.command.name or ""):
        raise click.UsageError(f"No such option {name}: {advice}.", ctx)
    near = _alike(f"-{name.lstrip('-')}", [each for each in known if each[:2] != "--"])
    raise click.NoSuchOption(name, possibilities=near, ctx=ctx)


def _alike(name: str, known: Sequence[str]) -> list[str]:
    """Known names that are similar to a misspelt one."""
    return difflib.get_close_matches(name, known, n=2)


class Command(_Common):
    """A command with an example in its help. `error_code` is its exit code after an error."""

    def __init__(self, *args: Any, example: str = "", error_code: int = 1, **settings: Any) -> None:
        context = {"help_option_names": ["-h", "-help", "--help"], **settings.pop("context_settings", {})}
        super().__init__(*args, context_settings=context, **settings)
        self.example = example
        self.error_code = error_code

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command. Expected errors are explained; any other exception is a bug and shows its traceback."""
        try:
            path = ctx.command_path.partition(" ")[2]
            if sys.platform != "linux" and path in LINUX_ONLY:
                raise InvalidInput(f"`{path}` needs Linux; run it on a machine of the cluster")
            shaping.check_template()
            return super().invoke(ctx)
        except EncampError as error:
            console = current_console()
            console.repeated = settings_of(ctx).repeated
            complain.explain(error, console)
        except BrokenPipeError as error:
            # otherwise click handles this error itself, with exit code 1
            raise PipeClosed from error
        except UnicodeEncodeError as error:
            complain.no_text(error, current_console())
        except OSError as error:
            complain.os_error(error, current_console())
        return self.error_code

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """The example, exactly as a user types it."""
        if self.example:
            with formatter.section("Example"):
                for line in self.example.splitlines():
                    formatter.write(f"{'':>{formatter.current_indent}}{line}\n")


class LazyGroup(_Common, click.Group):
    """A group that reads its commands from the registry, and imports a command when it is called."""

    def __init__(self, path: str, **settings: Any) -> None:
        context = {"help_option_names": ["-h", "-help", "--help"], "max_content_width": 100}
        super().__init__(path.rpartition(" ")[2] or "encamp", context_settings=context, **settings)
        self.path = path
        if not path:
            flag: dict[str, Any] = {"is_flag": True, "is_eager": True, "expose_value": False}
            self.params.append(
                Option(
                    ["-v", "-version", "--version"], help="Print the version.", callback=_show_version, **flag
                )
            )

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Insert the group's default command, if there are only options."""
        if self.path in DEFAULTS and not ctx.resilient_parsing and (not args or args[0].startswith("-")):
            is_named = {*self.list_commands(ctx), *ctx.help_option_names} & {*args}
            args = args if is_named else [DEFAULTS[self.path], *args]
        return super().parse_args(ctx, args)

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Names of its commands, in the registry's order."""
        return [entry.name for entry in child(self.path)]

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import one command. Short names at the top level (`run`, `logs`) are aliases of full ones."""
        path = f"{self.path} {cmd_name}".strip()
        if not self.path and cmd_name in ALIASES:
            path = ALIASES[cmd_name]
        entry = next((each for each in child(path.rpartition(" ")[0]) if each.path == path), None)
        return None if entry is None else load(entry)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Find the command, as click does, with a suggestion for a misspelt name."""
        name = args[0]
        if self.get_command(ctx, name) is None and not name.startswith("-"):
            if advice := MISSING.get(f"{self.path} {name}".strip()):
                raise click.UsageError(
                    f"`{f'{self.path} {name}'.strip()}` is not supported: {advice}.", ctx=ctx
                )
            if advice := foreign.COMMANDS.get(f"{self.path} {name}".strip()):
                raise click.UsageError(f"No such command {name!r}. {advice}.")
            near = _alike(name, [*self.list_commands(ctx), *(ALIASES if not self.path else ())])
            hint = f" Did you mean {' or '.join(repr(each) for each in near)}?" if near else ""
            called = f"encamp {self.path}".strip()
            raise click.UsageError(f"No such command {name!r}.{hint} `{called} --help` lists them.", ctx=ctx)
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands from the registry, without imports."""
        helps = {entry.name: entry.help for entry in child(self.path)}
        if self.path:
            with formatter.section("Commands"):
                formatter.write_dl(list(helps.items()))
            return
        for title, names in SECTIONS.items():
            with formatter.section(title):
                formatter.write_dl([(name, helps[name]) for name in names.split()])
        formatter.write_paragraph()
        formatter.write_text(f"Short forms at the top level: {', '.join(sorted(ALIASES))}.")


def load(entry: Entry) -> click.Command:
    """The command of a registry entry; a group is created here."""
    if not entry.target:
        return LazyGroup(entry.path, help=entry.help)
    module, _, name = entry.target.partition(":")
    found = getattr(import_module(f"daemon.cli.commands.{module}"), name)
    # the commands of plain resources are made for their entry
    made: click.Command = found if isinstance(found, click.Command) else found(entry)
    return made


def command(
    name: str, *, example: str = "", error_code: int = 1, **settings: Any
) -> Callable[[Callable[..., Any]], click.Command]:
    return click.command(name, cls=Command, example=example, error_code=error_code, **settings)


def wan_option(help_: str) -> Decorator:
    """`-wan`: the command is about other regions, too."""
    return option("-wan", is_flag=True, help=help_)

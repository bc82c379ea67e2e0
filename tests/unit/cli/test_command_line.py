"""Parsing, help, errors and exit codes, without an agent."""

import subprocess
import sys
from pathlib import Path

import click
import pytest

from daemon.cli.connection.settings import Settings, wants_color
from daemon.cli.durations import seconds
from daemon.cli.framework import LazyGroup, load
from daemon.cli.registry import ALIASES, TABLE
from tests.support.cli.scripted_agent import Encamp

COMMANDS = [entry for entry in TABLE if entry.target]


@pytest.mark.parametrize("entry", COMMANDS, ids=lambda entry: entry.path)
def test_every_command_has_help_with_an_example(entry: object, encamp: Encamp) -> None:
    path = entry.path.split()  # type: ignore[attr-defined]
    result = encamp(*path, "-help")
    assert result.code == 0
    assert "Example:" in result.out and "encamp " in result.out.split("Example:")[1]
    assert max(len(line) for line in result.out.splitlines()) <= 80
    assert "--json" not in result.out


@pytest.mark.parametrize("entry", COMMANDS, ids=lambda entry: entry.path)
def test_every_long_option_has_both_forms(entry: object) -> None:
    command = load(entry)  # type: ignore[arg-type]
    for param in command.get_params(command.make_context("x", [], resilient_parsing=True)):
        if isinstance(param, click.Option):
            names = [*param.opts, *param.secondary_opts]
            for name in names:
                if len(name.lstrip("-")) > 1 and name.lstrip("-") != "help":
                    assert f"-{name.lstrip('-')}" in names and f"--{name.lstrip('-')}" in names


def test_aliases_lead_to_commands() -> None:
    paths = {entry.path for entry in TABLE}
    assert set(ALIASES.values()) <= paths


def test_groups_show_their_commands(encamp: Encamp) -> None:
    assert "eligibility" in encamp("node").out
    assert "job why" not in encamp("job", "-h").err
    top = encamp()
    assert top.code == 0 and "completion" in top.out


@pytest.mark.parametrize(
    ("args", "words"),
    [
        (("jbo",), "Did you mean 'job'"),
        (("job", "rnu", "x"), "Did you mean 'run'"),
        (("job", "status", "-jsn"), "Did you mean '-json'"),
        (("job", "status", "-verbos", "x"), "Did you mean '-verbose'"),
        (("job", "run"), "Missing argument 'FILE'"),
        (("alloc", "logs", "-n", "many", "x"), "'many' is not a number of lines"),
        (("job", "run", "-timeout", "soon", "x"), "not a valid duration"),
    ],
)
def test_wrong_command_lines(args: tuple[str, ...], words: str, encamp: Encamp) -> None:
    result = encamp(*args)
    assert result.code == 1
    assert words in result.err
    assert result.out == ""
    assert "--help" in result.err


def test_plan_fails_with_its_own_code(encamp: Encamp) -> None:
    assert encamp("plan").code == 255
    assert encamp("plan", "/nonexistent.hcl").code == 255


def test_a_missing_file_is_named(encamp: Encamp) -> None:
    result = encamp("run", "/nonexistent.hcl")
    assert result.code == 1
    assert "/nonexistent.hcl: No such file or directory" in result.err


def test_no_agent_says_what_to_do(encamp: Encamp, tmp_path: Path) -> None:
    result = encamp("status", "-address", f"ipc://{tmp_path}/agent.sock")
    assert result.code == 1
    assert f"{tmp_path}/agent.sock" in result.err and "check that it runs" in result.err
    assert result.out == ""


@pytest.mark.parametrize("flag", ["--version", "-version", "-v"])
def test_the_version_is_an_option_too(encamp: Encamp, flag: str) -> None:
    result = encamp(flag)
    assert result == encamp("version") and result.code == 0 and result.out.startswith("encamp v")


@pytest.mark.parametrize("address", ["ftp://host", "ipc://relative", "host:99999"])
def test_bad_addresses(address: str, encamp: Encamp) -> None:
    result = encamp("status", "-address", address)
    assert result.code == 1 and address in result.err


def test_global_flags_before_and_after(encamp: Encamp) -> None:
    for args in (
        ("-address", "tcp://127.0.0.1:1", "job", "status"),
        ("job", "-address=tcp://127.0.0.1:1", "status"),
        ("job", "status", "--address", "tcp://127.0.0.1:1"),
    ):
        assert "tcp://127.0.0.1:1" in encamp(*args).err


def test_version(encamp: Encamp) -> None:
    from encamp import __version__

    assert f"encamp v{__version__}" in encamp("version").out
    assert f'"Version": "{__version__}"' in encamp("version", "-json").out


@pytest.mark.parametrize(
    ("environment", "region"),
    [
        ({"ENCAMP_REGION": "a", "NOMAD_REGION": "b"}, "a"),
        ({"NOMAD_REGION": "b"}, "b"),
        ({}, ""),
    ],
)
def test_environment(environment: dict[str, str], region: str) -> None:
    settings = Settings()
    settings.merge_environment({**environment, "NOMAD_ADDR": "http://x:4646"})
    assert settings.region == region
    assert settings.address == ""


@pytest.mark.parametrize(
    ("flag", "environment", "terminal", "on"),
    [
        (None, {}, True, True),
        (None, {}, False, False),
        (None, {"NO_COLOR": "1"}, True, False),
        (None, {"TERM": "dumb"}, True, False),
        (None, {"NOMAD_CLI_FORCE_COLOR": "1"}, False, True),
        (True, {"NO_COLOR": "1"}, False, True),
        (False, {}, True, False),
    ],
)
def test_colours(flag: bool | None, environment: dict[str, str], terminal: bool, on: bool) -> None:
    assert wants_color(flag, environment, terminal) is on


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("90", 90),
        ("90s", 90),
        ("1h30m", 5400),
        ("250ms", 0.25),
        ("1.5m", 90),
        ("x", None),
        ("5", 5),
        ("5 s", None),
    ],
)
def test_durations(text: str, value: float | None) -> None:
    assert seconds(text) == value


@pytest.mark.usefixtures("agent")
def test_init_writes_and_never_overwrites(
    encamp: Encamp, tmp_path: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)  # type: ignore[arg-type]
    assert encamp("init").code == 0
    again = encamp("job", "init")
    assert again.code == 1 and "already exists" in again.err
    assert encamp("job", "init", "-short", "other.hcl").code == 0
    assert encamp("job", "init", "-full", "full.hcl").code == 0
    assert (
        Path("full.hcl").read_text() == Path("example.nomad.hcl").read_text() != Path("other.hcl").read_text()
    )


def imported(*args: str, also: str = "") -> set[str]:
    """Modules that a command line loads, in a fresh interpreter."""
    code = (
        "import sys; from daemon.cli.main import main; main();"
        f"import {also or 'sys'};"
        "sys.stderr.write('\\n@' + ' '.join(sys.modules))"
    )
    done = subprocess.run([sys.executable, "-c", code, *args], capture_output=True, text=True, timeout=60)
    return set(done.stderr.rpartition("@")[2].split())


HEAVY = {
    "cryptography",
    "asyncio",
    "numpy",
    "rich",
    "hcl2",
    "lark",
    "hcl",
    "docker",
    "zmq.asyncio",
    "psutil",
    "yaml",
    "plugins.driver",
}


@pytest.mark.parametrize(
    "args",
    [
        ("status", "-address", "127.0.0.1:1"),
        ("alloc", "logs", "-address", "127.0.0.1:1", "abcd"),
        ("node", "-h"),
    ],
)
def test_queries_load_nothing_heavy(args: tuple[str, ...]) -> None:
    modules = imported(*args)
    assert "daemon.cli.main" in modules
    assert modules & HEAVY == set()
    assert not {
        name for name in modules if name.startswith(("daemon.jobspec", "daemon.server", "daemon.node"))
    }


#: each of these would add 2-20% to the time of a short command.
SLOW = set(
    "zmq inspect dataclasses typing_extensions hashlib ssl socket logging pathlib difflib ipaddress json platform "
    "textwrap pluggy zoneinfo daemon.model.scheduling.plan daemon.model.storage.csi".split()
)


@pytest.mark.parametrize(
    "line",
    ["node status", "job status web", "alloc logs abcd", "job validate {file}", "job run -detach {file}"],
)
@pytest.mark.sampled
def test_frequent_commands_load_nothing_slow(
    line: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "web.hcl"
    file.write_text(
        'job "web" {\n group "g" {\n task "t" {\n driver = "docker"\n config {\n image = "x"\n}\n}\n}\n}\n'
    )
    monkeypatch.setenv("ENCAMP_ADDR", f"ipc://{tmp_path}/none")
    # without an agent, `job status` would end before it imports this
    modules = imported(
        *line.format(file=file).split(), also="daemon.cli.commands.job.details" * ("web" in line)
    )
    assert ("plugins.docker_driver.config" in modules) == ("{file}" in line)
    assert modules & (HEAVY | SLOW) == set()


def test_the_list_of_jobs_loads_no_message_of_other_subjects() -> None:
    modules = imported("job", "status", "-address", "127.0.0.1:1")
    calls = {name for name in modules if name.startswith("daemon.api.")}
    assert calls == {f"daemon.api.{name}" for name in ("access", "base", "job_list", "operation", "rights")}
    assert "daemon.model.job" not in modules


def test_help_loads_no_command() -> None:
    assert not {name for name in imported("--help") if name.startswith("daemon.cli.commands.")}


def test_a_closed_pipe_is_silent() -> None:
    command = f"{sys.executable} -m daemon.cli.main --help; echo $? >&2"
    done = subprocess.run(
        ["/bin/bash", "-c", f"set -o pipefail; ({command}) | true"],
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert "Traceback" not in done.stderr and "BrokenPipe" not in done.stderr


@pytest.mark.parametrize("shell", ["zsh", "fish", "bash"])
def test_completion_scripts(shell: str, encamp: Encamp) -> None:
    result = encamp("completion", shell)
    assert result.code == 0 and "_ENCAMP_COMPLETE" in result.out


def completions(line: str) -> list[str]:
    import os

    words = line.split(" ")
    environment = {
        **os.environ,
        "_ENCAMP_COMPLETE": "bash_complete",
        "COMP_WORDS": line,
        "COMP_CWORD": str(len(words) - 1),
    }
    done = subprocess.run(
        [sys.executable, "-m", "daemon.cli.main"], env=environment, capture_output=True, text=True, timeout=60
    )
    return [each.partition(",")[2] for each in done.stdout.split()]


def test_completing_words() -> None:
    assert completions("encamp jo") == ["job"]
    assert set(completions("encamp job in")) == {"init", "inspect"}
    assert "-json" in completions("encamp job status -js")


def test_the_lazy_group_knows_no_strangers() -> None:
    group = LazyGroup("")
    assert group.get_command(click.Context(group), "nonsense") is None


@pytest.mark.parametrize("closed", ["<&-", ">&-", "2>&-", "<&- >&- 2>&-"])
def test_closed_streams_are_no_fault(closed: str) -> None:
    command = f"{sys.executable} -m daemon.cli.main version {closed}"
    done = subprocess.run(["sh", "-c", command], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0 and "Traceback" not in done.stderr


def test_a_flag_may_be_given_its_value(encamp: Encamp) -> None:
    command = load(next(entry for entry in TABLE if entry.path == "alloc exec"))
    typed = ["-i=false", "-t=true", "8a1f", "ls", "-i=x"]
    preferences = command.make_context("exec", typed).params
    assert (preferences["interactive"], preferences["tty"], preferences["words"]) == (
        False,
        True,
        ("8a1f", "ls", "-i=x"),
    )
    assert "-i is true or false, not 'x'" in encamp("exec", "-i=x", "8a1f", "ls").err


def test_nomad_addr_counts_when_the_program_is_called_as_nomad(monkeypatch) -> None:
    monkeypatch.setattr("sys.argv", ["/usr/local/bin/nomad"])
    settings = Settings()
    settings.merge_environment({"NOMAD_ADDR": "https://x:4646", "NOMAD_CACERT": "ca.pem"})
    assert (settings.address, settings.tls) == ("https://x:4646", {"ca-cert": "ca.pem"})

"""The same text, saved by editors, shells and spreadsheets of all kinds, means the same."""

import codecs
import re
from pathlib import Path

import pytest

from daemon.config.load import load_config
from daemon.folders.text import NotText, read_text
from daemon.jobspec.diagnostics import render
from daemon.jobspec.parse import parse_job
from daemon.model.errors import InvalidInput
from daemon.model.text import text_of
from daemon.rpc.keys import read_keys
from tui import keymap

JOB = """# Zürich: nächtlicher Lauf
variable "greeting" {}
job "report" {
  group "main" {
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "echo Grüße"]
      }
      env {
        GREETING = var.greeting
        SCRIPT   = <<EOT
#!/bin/sh
echo Grüße
EOT
      }
    }
  }
}
"""

SAVED = {
    "plain": lambda text: text.encode(),
    "mark": lambda text: codecs.BOM_UTF8 + text.encode(),
    "windows lines": lambda text: text.replace("\n", "\r\n").encode(),
    "old mac lines": lambda text: text.replace("\n", "\r").encode(),
    "PowerShell": lambda text: codecs.BOM_UTF16_LE + text.replace("\n", "\r\n").encode("utf-16-le"),
    "big endian": lambda text: codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
}
ways = pytest.mark.parametrize("save", SAVED.values(), ids=SAVED)


@ways
def test_job_and_variable_files(save):
    variables = read_text(save('greeting = "Île-de-France"\n'))
    result = parse_job(save(JOB), var_files=[("v.hcl", variables)])
    assert not result.errors and result.job is not None
    task = result.job.task_groups[0].tasks[0]
    assert task.env == {"GREETING": "Île-de-France", "SCRIPT": "#!/bin/sh\necho Grüße\n"}
    assert task.config["args"] == ["-c", "echo Grüße"]


@ways
def test_configuration_and_key_files(save, tmp_path: Path):
    config = tmp_path / "agent.hcl"
    config.write_bytes(save('data_dir = "/var/lib/zürich"\nserver {\n  enabled = true\n}\n'))
    assert load_config([config]).data_dir == "/var/lib/zürich"
    keys = tmp_path / "node.key"
    keys.touch(mode=0o600)
    keys.write_bytes(save("# comment\nencamp-server-" + "A" * 43 + "\n"))
    assert read_keys(keys).server


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (JOB.encode("latin-1"), "byte 0xfc is not UTF-8.*older code page"),
        (JOB.encode("utf-16-le"), "UTF-16 without a byte-order mark"),
        (JOB.encode("utf-16-be"), "UTF-16 without a byte-order mark"),
        ('job "a" {}'.encode("utf-16-le"), "UTF-16 without a byte-order mark"),
        (codecs.BOM_UTF32_LE + JOB.encode("utf-32-le"), "UTF-32"),
        (codecs.BOM_UTF32_BE + JOB.encode("utf-32-be"), "UTF-32"),
        (JOB.encode("utf-16")[:-1], "begins as UTF-16, but is cut off"),
        (b"\x89PNG\r\n\x1a\n\0\0", "binary"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_no_other_encoding_is_guessed(data, cause):
    [found] = parse_job(data, filename="report.hcl", variables={"greeting": "x"}).errors
    assert re.search(f"(?s)(?=.*report.hcl).*{cause}.*save it as UTF-8", render([found]))
    with pytest.raises(InvalidInput, match=f"prod.env is not text: .*{cause}.*save it as UTF-8"):
        text_of("prod.env", data)


@pytest.mark.parametrize("page", ["cp1252", "latin-1", "cp850"])
def test_an_older_code_page_is_named_and_not_guessed(page):
    result = parse_job(JOB.encode(page), variables={"greeting": "x"})
    [found] = result.errors
    assert "older code page, such as Windows-1252; save it as UTF-8" in found.summary
    assert found.range is not None and (found.range.line, found.range.column) == (1, 4)


def test_what_is_no_text_is_refused():
    for data in (b"\xff\xfe\x00", b"\xff\xfe\x00\xd8", b"\x80\x81"):
        with pytest.raises(NotText):
            read_text(data)


@ways
def test_keys_of_the_terminal_ui(save, tmp_path: Path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (tmp_path / "encamp").mkdir()
    (tmp_path / "encamp/keys.toml").write_bytes(save('# Schlüssel\nlogs\u00a0= "L"\n'))
    assert keymap.read_keys() == ({"logs": "L"}, "")


def test_a_pasted_variable_file_is_read_like_a_job_file():
    result = parse_job(JOB, var_files=[("v.hcl", 'greeting\u00a0= "a\u00a0b"\n')])
    assert result.job is not None and result.job.task_groups[0].tasks[0].env["GREETING"] == "a\u00a0b"
    assert "U+00A0" in result.warnings[0].summary


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ('{"greeting": "x",\n}', "no comma after the last item"),
        ('{"greeting": ["x", ]}', "no comma after the last item"),
        ('{\n// mine\n"greeting": "x"}', "JSON has no comments"),
        ('// mine\n{"greeting": "x"}', "JSON has no comments"),
        ('{"greeting": “x”}', "typographic quotation mark"),
        ('```hcl\ngreeting = "x"\n```\n', "marks code in Markdown"),
    ],
)
def test_a_file_that_cannot_be_read_gives_one_error_with_its_cause(text, cause):
    for result in (parse_job(JOB, var_files=[("v", text)]), parse_job(text)):
        [found] = result.errors
        assert cause in found.summary


@pytest.mark.parametrize("where", ['echo Grüße"', "echo Grüße\n"], ids=["string", "heredoc"])
@pytest.mark.parametrize(
    "shell",
    [
        "WAIT:-2",
        "#x",
        "#x[@]",
        "x[@]",
        "x##*/",
        "1#a",
        "x%%.*",
        "x%.*",
        "x//a/b",
        "x:0:2",
        "1:-a",
        "@",
        "x^^",
        "x,,",
    ],
)
def test_the_syntax_of_the_shell_is_named(where, shell):
    # the function makes it a file of the current dialect
    text = JOB.replace(where, where.replace("Grüße", f"${{{shell}}}")).replace("var.greeting", 'upper("a")')
    [found] = parse_job(text, variables={"greeting": "x"}).errors
    assert "$${" in found.suggestion
    assert found.range is not None and shell in text.splitlines()[found.range.line - 1]


def test_a_duration_of_zero_is_pointed_out():
    text = JOB.replace('  group "main" {', '  type = "batch"\n  group "main" {\n    max_run_duration = "0s"')
    [found] = parse_job(text, variables={"greeting": "x"}).warnings
    assert found.summary == '"max_run_duration" of 0 is the same as not setting it'

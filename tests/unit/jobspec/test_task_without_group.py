"""Errors in a task that stands directly in its job have the same positions as in a group."""

from daemon.jobspec.parse import parse_job

TASK = """task "t" {
  driver = "raw_exec"
  kill_timeout = "soon"
  config {
    command = "/bin/true"
    comand = "x"
  }
  template {
    data = "fine"
    destination = "local/a"
  }
  template {
    data = "{{ nope }}"
    destination = "local/b"
  }
  resources { memory = -1 }
  restart { mode = "never" }
}
"""


def messages(text):
    return [str(each) for each in parse_job(text).diagnostics]


def test_they_point_at_the_same_lines():
    grouped = messages(f'job "j" {{\ngroup "t" {{\n{TASK}}}\n}}')
    assert len(grouped) == 5 and messages(f'job "j" {{\n\n{TASK}}}') == grouped

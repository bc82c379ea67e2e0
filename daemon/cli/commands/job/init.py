"""`encamp job init`: writes an example job file."""

import re
from pathlib import Path

import click

from daemon.api.node_list import NODE_LIST
from daemon.cli.connection import connect
from daemon.cli.connection.settings import Settings
from daemon.cli.framework import command, current_console, option, settings_of
from daemon.model.errors import Conflict, EncampError

DEFAULT_NAME = "example.nomad.hcl"
#: that can run the example, in the order of preference.
DRIVERS = ("raw_exec", "exec", "docker")

SHORT = """\
job "example" {
  group "web" {
    network {
      port "http" {}
    }

    task "server" {
      driver = "raw_exec"

      config {
        command = "python3"
        args    = ["-m", "http.server", "${NOMAD_PORT_http}", "--bind", "${NOMAD_IP_http}"]
      }

      resources {
        cpu    = 100
        memory = 64
      }
    }
  }
}
"""

LONG = """\
# A small web server, run as a plain process. The raw_exec driver is enabled in
# `encamp agent -dev`; elsewhere the agent's configuration must enable it.
job "example" {
  # service: runs until it is stopped. batch: runs to completion. system: runs on every node.
  # sysbatch: runs to completion on every node.
  type        = "service"
  datacenters = ["*"]

  group "web" {
    # The number of allocations. Each gets its own ports and its own directory.
    count = 1

    network {
      # A dynamic port, which the scheduler chooses. For a fixed port, set `static = 8080`.
      port "http" {}
    }

    # Other programs find the group by this name: `encamp service info example-web`. A deployment waits until the
    # check passes, and a task whose check fails three times in a row is restarted.
    service {
      name = "example-web"
      port = "http"

      check {
        type     = "http"
        path     = "/"
        interval = "10s"
        timeout  = "2s"

        check_restart {
          limit = 3
          grace = "10s"
        }
      }
    }

    # How long the tasks keep running after the service is deregistered, so that open requests can finish.
    shutdown_delay = "2s"

    # A task that exits is restarted on the same node. When the attempts within the interval are used up,
    # the allocation fails and is rescheduled according to the reschedule block.
    restart {
      attempts = 2
      interval = "30m"
      delay    = "15s"
      mode     = "fail"
    }

    # `encamp job run` waits until the tasks have run for min_healthy_time.
    update {
      min_healthy_time = "5s"
      healthy_deadline = "2m"
    }

    task "server" {
      driver = "raw_exec"

      config {
        command = "python3"
        args    = ["-m", "http.server", "${NOMAD_PORT_http}", "--bind", "${NOMAD_IP_http}", "--directory", "local"]
      }

      # A file that is written before the task starts, and again when its data has changed.
      template {
        destination = "local/index.html"
        change_mode = "noop"
        data        = <<EOF
{{ env "GREETING" }}
{{ range nomadService "example-web" }}{{ .Address }}:{{ .Port }} works
{{ end }}
EOF
      }

      # Keep passwords in variables, and render them into the in-memory directory `secrets`. After
      # `encamp var put nomad/jobs/example password=1234` the task restarts with PASSWORD in its environment.
      template {
        destination = "secrets/app.env"
        env         = true
        data        = <<EOF
{{ if nomadVarExists "nomad/jobs/example" }}{{ with nomadVar "nomad/jobs/example" }}
PASSWORD={{ .password.Value | toJSON }}
{{ end }}{{ end }}
EOF
      }

      env {
        GREETING = "hello"
      }

      # MHz and MiB. The scheduler picks a node with that much free capacity.
      resources {
        cpu    = 100
        memory = 64
      }

      # Log rotation: the number of files to keep, and the size of each in MiB.
      logs {
        max_files     = 3
        max_file_size = 10
      }
    }
  }
}
"""


def _available(settings: Settings) -> str:
    try:
        with connect.session(settings) as session:
            nodes = session.call(NODE_LIST, per_page=100, allow_stale=True, timeout_s=2.0).nodes
    except EncampError:
        # the file is useful without a cluster too
        nodes = ()
    healthy = {name for node in nodes for name, info in node.drivers.items() if info.healthy}
    return next((each for each in DRIVERS if each in healthy), DRIVERS[0])


def _with_driver(text: str, driver: str) -> str:
    if driver == "raw_exec":
        return text
    text = re.sub(r"\A(# A small web server).*\n.*\n", r"\1.\n", text).replace('"raw_exec"', f'"{driver}"')
    if driver == "docker":
        image = 'image   = "python:3-alpine"\n        ports   = ["http"]\n        command ='
        text = text.replace("command =", image).replace("${NOMAD_IP_http}", "0.0.0.0")
        text = text.replace('"--directory", "local"', '"--directory", "${NOMAD_TASK_DIR}"')
    return text


@command("init", example="encamp job init\nencamp job run example.nomad.hcl")
@click.argument("file", required=False, default=DEFAULT_NAME)
@option(
    "-short/-full", "short", help="Leave out comments and optional blocks, or write them. Default: -full."
)
@option(
    "-driver",
    type=click.Choice(DRIVERS),
    default=None,
    help="Driver of the task. Default: one that the nodes have, or raw_exec if no agent responds.",
)
@click.pass_context
def init(ctx: click.Context, file: str, short: bool, driver: str | None) -> None:
    """Write an example job file, by default example.nomad.hcl. Never overwrites a file."""
    path, text = Path(file), _with_driver(SHORT if short else LONG, driver or _available(settings_of(ctx)))
    try:
        with path.open("x") as opened:
            opened.write(text)
    except FileExistsError as error:
        raise Conflict(f"{file} already exists; choose another name") from error
    current_console().line(f"Example job file written to {file}; `encamp job run {file}` runs it")

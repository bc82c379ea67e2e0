"""What commands print about the invented cluster."""

from daemon.cli.terminal.text import Report, pairs, table

SOURCE = """job "billing" {
  group "group" {
    count = 6

    task "server" {
      driver = "docker"

      config {
        image = "shop/billing:4"
      }
    }
  }
}
"""

WHY = """Job "checkout": 2 allocations missing in group "group".

Group "group": 2 of 4 running, 2 missing
  task 'server' of checkout.group[2] keeps restarting (4 restarts): Exit Code: 1.
    | could not connect to db-2:5432: connection refused
  The deployment is in progress: 1 of 5 healthy."""


def status_of(kind: str, id_: str) -> Report:
    """A short status of a node or an allocation."""
    if kind == "node":
        items = [("Node Pool", "default"), ("Drain", "false"), ("Eligibility", "eligible")]
        rest = table(
            ("Driver", "Detected", "Healthy"), [(name, "true", "true") for name in ("docker", "exec")]
        )
    else:
        items = [("Client Status", "running"), ("Desired Status", "run"), ("Job Version", "3")]
        events = [("07:41:09", "Started", "Task started by client"), ("07:41:02", "Driver", "Downloading image"),
                  ("07:41:02", "Received", "Task received by client")]  # fmt: skip
        rest = table(("Time", "Type", "Description"), events)
    return [*pairs([("ID", id_), *items]), "", *rest]

"""`python -m tests.meta.bench [--name c1m] [--scale 0.1] [--out FILE]`."""

import argparse
import importlib

from tests.meta.bench.pace import pace_ms
from tests.meta.bench.report import Figure, machine, show, write

WORKLOADS = (
    "start",
    "everyday",
    "deploy",
    "logs",
    "access",
    "laptop",
    "network",
    "database",
    "rehearsal",
    "beside",
    "batch",
    "groups",
    "node",
    "node_drivers",
    "small",
    "c1m",
    "c1m-raft",
    "acl",
    "http",
    "grid",
    "gossip",
    "fleet",
    "reconnect",
    "services",
    "mesh",
    "ingress",
    "apply",
    "autoscaling",
    "volumes",
    "pauses",
    "rebalance",
    "templates",
    "list",
    "growth",
    "leader",
    "backlog",
    "history",
    "full",
    "tui",
    "web",
)

_MODULES = {"c1m-raft": "raft", "http": "http_api"}


def main() -> None:
    """Run one workload, or all but the soak."""
    parser = argparse.ArgumentParser(prog="make bench")
    parser.add_argument("--name", choices=(*WORKLOADS, "soak"))
    parser.add_argument(
        "--scale", type=float, default=1.0, help="1.0 is the size of the table; 0.01 a quick look"
    )
    parser.add_argument("--out", help="also write the figures as JSON")
    options = parser.parse_args()
    print(machine())
    figures: list[Figure] = []
    for name in [options.name] if options.name else WORKLOADS:
        workload, before_ms = (
            importlib.import_module(f"tests.meta.bench.{_MODULES.get(name, name)}"),
            pace_ms(options.scale),
        )
        for figure in workload.run(options.scale):
            figure.pace_ms = before_ms, pace_ms(options.scale)
            show(figure)
            figures.append(figure)
    if options.out:
        write(figures, options.out)


if __name__ == "__main__":
    main()

"""`make cluster`: three servers and two nodes on this machine, to kill, pause and start again while jobs run.

`make cluster REGIONS=2` adds a second region of the same size. Everything lies in a temporary directory and is gone at
the end; -directory keeps it, and so does a failed start.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from local import LocalCluster, Member

#: longest wait for all agents to be ready.
START_S = 60

_HELP = """  kill NAME     as a power failure would (SIGKILL)
  pause NAME    as a frozen machine would (SIGSTOP); resume NAME
  start NAME    bring it back
  status        who is up
  tui           watch it on the whole terminal
  quit          end all of it, and clean up"""


def main() -> int:
    """Start, explain, take orders, clean up."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("-servers", type=int, default=3, metavar="N")
    parser.add_argument("-nodes", type=int, default=2, metavar="N")
    parser.add_argument("-regions", type=int, default=1, choices=(1, 2), help="2 adds a second region, west")
    parser.add_argument(
        "-directory", type=Path, metavar="DIR", help="directory in which to keep the data and logs"
    )
    options = parser.parse_args()
    directory = options.directory or Path(tempfile.mkdtemp(prefix="encamp-cluster-"))
    size = {"servers": options.servers, "nodes": options.nodes}
    clusters = [LocalCluster(directory.absolute(), **size)]
    if options.regions > 1:
        place = directory.absolute() / "west"
        clusters.append(LocalCluster(place, subnet="127.0.78", region="west", beside=clusters[0], **size))
    members = {
        name if cluster is clusters[0] else f"{cluster.region}/{name}": member
        for cluster in clusters
        for name, member in cluster.members.items()
    }
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    is_kept = True
    try:
        start(clusters, members)
        take_orders(members, clusters[0].environment())
        is_kept = options.directory is not None
    except KeyboardInterrupt:
        is_kept = options.directory is not None
        print()
    finally:
        print("stopping all agents ...")
        for cluster in clusters:
            cluster.stop()
        if is_kept:
            print(f"the logs and data are kept in {directory}")
        else:
            shutil.rmtree(directory, ignore_errors=True)
    return 0


def start(clusters: list[LocalCluster], members: dict[str, Member]) -> None:
    """Start all, wait until jobs can run, say how to speak with them."""
    servers = sum(len(cluster.servers) for cluster in clusters)
    print(f"starting {servers} servers and {len(members) - servers} nodes ...")
    for cluster in clusters:
        cluster.start()
    until = time.monotonic() + START_S
    while problems := [line for cluster in clusters for line in unready(cluster, len(clusters))]:
        if time.monotonic() > until or not all(member.is_running for member in members.values()):
            raise SystemExit("\n  ".join(["the cluster did not start:", *problems]))
        time.sleep(0.3)
    show(members)
    print("\nIn another terminal:\n")
    for name, value in clusters[0].environment().items():
        print(f"  export {name}={value}")
    encamp = Path(sys.executable).parent / "encamp"
    print(f"  {encamp} node status\n  {encamp} job run contrib/jobs/hello.nomad.hcl")
    if len(clusters) > 1:
        print(f"  {encamp} region list\n  {encamp} job run -region west contrib/jobs/hello.nomad.hcl")
        print(f"  {encamp} job run contrib/jobs/multiregion.nomad.hcl")
    print(f"\nHere:\n\n{_HELP}\n")


def unready(cluster: LocalCluster, regions: int) -> list[str]:
    """A line for each agent that keeps the cluster from running tasks, or from knowing the other regions."""

    def line(member: Member, problem: str) -> str:
        return f"{member.name} of region {cluster.region} {problem}; see {member.place / 'agent.log'}"

    if ended := [member for member in cluster.members.values() if not member.is_running]:
        return [line(member, "has exited") for member in ended]
    nodes = cluster.read("node", "status", "-json")
    if nodes is None:
        return [line(cluster.servers["server1"], "does not respond, or knows no leader")]
    ready = {node["Name"] for node in nodes if node["Status"] == "ready"}
    problems = [line(member, "is not ready") for name, member in cluster.nodes.items() if name not in ready]
    if not problems and regions > 1 and len(cluster.read("region", "list", "-json") or ()) < regions:
        return [line(cluster.servers["server1"], "does not know the other region")]
    return problems


def show(members: dict[str, Member]) -> None:
    """A table of the agents."""
    width = max(map(len, members)) + 2
    for name, member in members.items():
        state = f"up, pid {member.process.pid}" if member.is_running and member.process else "down"
        print(f"  {name:<{width}}{member.address:<15}{state:<15}{member.place / 'agent.log'}")


def take_orders(members: dict[str, Member], environment: dict[str, str]) -> None:
    """Read commands until the end of input."""
    while True:
        print("> ", end="", flush=True)
        line = sys.stdin.readline()
        words = line.split()
        if not line or words[:1] == ["quit"]:
            return
        if not words:
            continue
        member = members.get(words[1]) if len(words) == 2 else None
        if words == ["status"]:
            show(members)
        elif words == ["tui"]:
            command = [Path(sys.executable).parent / "encamp", "tui"]
            subprocess.run(command, env={**os.environ, **environment}, check=False)
        elif member is None or not order(member, words[0]):
            print(_HELP)


def order(member: Member, word: str) -> bool:
    """Do as told. False when it is no order."""
    if word == "kill":
        member.kill()
    elif word == "pause":
        member.signal(signal.SIGSTOP)
    elif word == "resume":
        member.signal(signal.SIGCONT)
    elif word == "start":
        member.start()
    else:
        return False
    return True


if __name__ == "__main__":
    sys.exit(main())

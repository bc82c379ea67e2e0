"""The dispatch rows of `beside` for HyperQueue: one job for each program, and no journal, as by default."""

import json
import statistics
import subprocess
import sys
import tempfile
import time

#: words before a command. They need root. HyperQueue's server listens on all addresses, so it gets a network namespace.
ISOLATED = (
    "unshare",
    "-nu",
    "sh",
    "-ec",
    'ip link set lo up; hostname localhost; RUST_BACKTRACE=0 exec "$@"',
    "sh",
)


def measure(count: int, at_a_time: int) -> dict[str, float]:
    with tempfile.TemporaryDirectory(prefix="encamp-bench-") as folder:
        command = [*ISOLATED, sys.executable, "-P", __file__, str(count), str(at_a_time)]
        return json.loads(subprocess.check_output(command, cwd=folder, timeout=300).splitlines()[-1])


def until_ended(client, waiting: list, poll_s: float = 0.005) -> None:
    """`wait_for_jobs` polls only once a second; forgetting a job fails until it has finished."""
    while waiting:
        try:
            client.forget(waiting[-1])
            waiting.pop()
        except RuntimeError:
            time.sleep(poll_s)


def main(count: int, at_a_time: int) -> None:
    from hyperqueue import Job, LocalCluster
    from hyperqueue.cluster import WorkerConfig

    def run_ms(jobs: int) -> float:
        time.sleep(0.5)
        start = time.perf_counter()
        until_ended(client, [client.submit(job) for _ in range(jobs)])
        return (time.perf_counter() - start) * 1000

    with LocalCluster(worker_config=WorkerConfig(cores=at_a_time)) as cluster:
        client, job = cluster.client(), Job()
        job.program(["/bin/true"])
        client.wait_for_jobs([client.submit(job)])
        found = {"dispatch": statistics.median(run_ms(1) for _ in range(20)), "dispatches": run_ms(count)}
    print(json.dumps(found))


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))

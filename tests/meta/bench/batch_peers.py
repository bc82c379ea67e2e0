"""The inputs of `batch` with xargs and with HyperQueue. Both run one input for each core, without a sandbox."""

import subprocess
import sys
import time
from pathlib import Path

from tests.meta.bench.batch_project import LIMIT_S, PYTHON, Project
from tests.meta.bench.beside_hyperqueue import ISOLATED, until_ended
from tests.support.harness import environment

_POLL_S = 0.05


def xargs_s(project: Project, cores: int) -> float:
    words = ["xargs", "-n", "1", "-P", str(cores), PYTHON, *project.arguments.split()]
    return project.timed(lambda: _run(words, project)).total_s


def hyperqueue_s(project: Project, cores: int) -> float:
    """One job with a task for each input, and no journal. The start of its server and worker does not count."""
    report = project.folder.with_name("hyperqueue-seconds")
    words = [
        *ISOLATED,
        sys.executable,
        "-m",
        __name__,
        str(report),
        str(cores),
        PYTHON,
        *project.arguments.split(),
    ]
    project.timed(lambda: _run(words, project))
    return float(report.read_text())


def _run(words: list[str], project: Project) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        words, input="\n".join(project.inputs), cwd=project.folder, env=environment(), capture_output=True, text=True,
        timeout=LIMIT_S, check=False,
    )  # fmt: skip


def main(report: str, cores: str, *command: str) -> None:
    """Like xargs, it reads the inputs from standard input."""
    from hyperqueue import Job, LocalCluster
    from hyperqueue.cluster import WorkerConfig

    with LocalCluster(worker_config=WorkerConfig(cores=int(cores))) as cluster:
        client = cluster.client()
        start = time.perf_counter()
        job = Job()
        for path in sys.stdin.read().split():
            job.program([*command, path])
        until_ended(client, [client.submit(job)], _POLL_S)
        Path(report).write_text(str(time.perf_counter() - start))


if __name__ == "__main__":
    main(*sys.argv[1:])

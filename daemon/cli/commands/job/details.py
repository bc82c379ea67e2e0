"""Shows one job with its groups and allocations, for `encamp job status JOB`.

It is separate from the list of jobs. The list is used most, and starts faster without the imports of this module.
"""

import shlex
import time
from typing import Any

from daemon.api.allocs import ALLOC_LIST, EVAL_GET, EVAL_LIST
from daemon.api.deployments import JOB_LATEST_DEPLOYMENT
from daemon.api.jobs import JOB_GET, JobResponse
from daemon.cli.commands.job import launches as job_launches
from daemon.cli.connection.session import Session
from daemon.cli.lookup import targets
from daemon.cli.terminal.text import many
from daemon.cli.views import jobs as view
from daemon.cli.views import launches as launch_view
from daemon.cli.views import runs as run_view
from daemon.cli.views.failures import recent
from daemon.model.alloc import Allocation
from daemon.model.errors import EncampError
from daemon.model.releases.deployment import Deployment
from daemon.model.scheduling.evaluation import Evaluation
lazy from daemon.api.rollouts import ROLLOUT_GET
lazy from daemon.cli.following import rollout
lazy from daemon.cli.views import deployments as deployment_view
lazy from daemon.cli.views.metrics import failures


def _read(
    session: Session, job_id: str, namespace: str
) -> tuple[JobResponse, list[Allocation], list[Evaluation], Deployment | None]:
    with session.reading():
        job = session.begin(JOB_GET, id=job_id, namespace=namespace)
        latest = session.begin(JOB_LATEST_DEPLOYMENT, id=job_id, namespace=namespace)
        for method in (ALLOC_LIST, EVAL_LIST):
            session.begin_page(method, job=job_id, namespace=namespace)
        pages = session.pages(EVAL_LIST, job=job_id, namespace=namespace)
        return (
            job(),
            session.allocations(job=job_id, namespace=namespace),
            [each for page in pages for each in page.evaluations],
            latest().deployment,
        )


def show(
    session: Session,
    typed: str,
    with_evals: bool,
    all_allocs: bool,
    verbose: bool,
    as_json: bool,
    *,
    is_short: bool,
) -> None:
    """Print the job that the user typed. Raises: EncampError."""
    stub, group = targets.locate(session, typed)
    at: dict[str, Any] = {"namespace": stub.namespace}
    answer, allocs, evals, latest = _read(session, stub.id, **at)
    allocs = [alloc for alloc in allocs if group in ("", alloc.task_group)]
    console = session.console
    if as_json:
        whole = {
            "Job": answer.job,
            "Health": answer.health,
            "HealthDescription": answer.health_description,
            "InMaintenance": answer.in_maintenance,
            "Failures": answer.failures,
            "Launches": answer.launches,
            "NextLaunch": answer.next_launch_ns,
            "Children": answer.children,
            "LaunchCounts": job_launches.counts_of(session, answer.job),
            "Schedules": answer.schedules,
            "Runs": answer.runs,
            "Summary": answer.summary,
            "LatestDeployment": latest,
            "Allocations": allocs,
            "Evaluations": evals,
        }
        console.json(whole)
        return
    console.lines(view.job_pairs(answer))
    if is_short:
        return
    outcomes = job_launches.counts_of(session, answer.job)
    console.lines(launch_view.launches(answer, outcomes, time.time_ns()))
    console.section("Launches", launch_view.runs(answer, all_=verbose))
    console.lines(run_view.of_run(answer.job, allocs) + run_view.of_job(answer, time.time_ns(), all_=verbose))
    console.section("Summary", view.summary(answer.summary))
    console.lines(recent(stub.id, answer.failures, time.time_ns()))
    if with_evals or verbose:
        console.section("Evaluations", view.eval_table(evals, verbose=verbose))
    blocked = view.placement_failure(evals)
    if blocked is not None and not answer.job.stop:
        explained = session.call(EVAL_GET, id=blocked.id, **at)
        console.section(
            "Placement Failure", failures(explained.evaluation.failed_tg_allocs, explained.explanations)
        )
        console.line(f"`encamp job why {shlex.quote(stub.id)}` explains why.")
    if answer.job.multiregion is not None:
        show_regions(session, stub.namespace, stub.id, answer.job.multiregion.names, verbose)
    if latest is not None:
        console.section("Latest Deployment", deployment_view.whole(latest, verbose=verbose))
    shown = allocs
    if not all_allocs:
        shown = [each for each in allocs if each.job_version == answer.job.version or not each.terminal]
    rows = view.alloc_table(shown, time.time_ns(), by_name=console.is_terminal, verbose=verbose)
    if hidden := len(allocs) - len(shown):
        rows = [*rows, f"{many(hidden, 'terminated allocation')} of older versions: -all-allocs"]
    console.section("Allocations", rows or ["No allocations placed"])


def show_regions(session: Session, namespace: str, job_id: str, regions: list[str], verbose: bool) -> None:
    """Print how far each region of a multiregion job is."""
    found = rollout.parts(session, namespace, job_id, regions)
    session.console.section("Multiregion Deployment", rollout.lines(found, verbose=verbose))


def show_unregistered(session: Session, job_id: str, verbose: bool) -> bool:
    """Print the rollout of a job that this region has accepted but not registered. False if there is none."""
    try:
        row = session.call(ROLLOUT_GET, id=job_id).rollout
    except EncampError:
        return False
    if row is not None:
        session.console.line(f'Job "{job_id}" is not registered in this region.')
        show_regions(session, row.namespace, job_id, row.multiregion.names, verbose)
    return row is not None

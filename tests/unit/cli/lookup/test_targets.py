"""What a word on the command line means, and what commands do with a group."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.cli.connection import connect
from daemon.cli.connection.settings import Settings
from daemon.cli.lookup import targets
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
from tests.support.cli.records import make_job, make_stub, running

#: (namespace, id) -> groups.
JOBS = {
    ("default", "shop"): ("web", "db", "periodic"),
    ("default", "shop/periodic-1"): ("web",),
    ("default", "shop/db"): ("own",),
    ("default", "shopping"): ("cart",),
    ("default", "db"): ("postgres",),
    ("default", "cafe"): ("bar",),
    ("default", "ann@home"): ("mail",),
    ("home", "ann"): ("door",),
    ("staging", "shop"): ("web",),
}
ALLOCS = (running(id="db120000-0000-4000-8000-000000000001", job_id="shop", task_group="web"),)


def is_asked(request, namespace):
    return (request.namespace or "default") in ("*", namespace)


@pytest.fixture
def cluster(agent):
    def jobs(request):
        stubs = [
            make_stub(id=id_, namespace=namespace)
            for namespace, id_ in JOBS
            if is_asked(request, namespace) and id_.startswith(request.prefix)
            if request.children or "periodic-" not in id_
        ]
        return api.JobListResponse(jobs=tuple(stubs))

    def job(request):
        key = request.namespace or "default", request.id
        if key not in JOBS:
            raise NotFound("no such job")
        groups = tuple(replace(make_job().task_groups[0], name=name) for name in JOBS[key])
        return api.JobResponse(job=replace(make_job(), namespace=key[0], id=key[1], task_groups=groups))

    def allocs(request):
        fitting = (alloc for alloc in ALLOCS if alloc.id.startswith(request.prefix))
        return api.AllocListResponse(allocations=tuple(fitting) if is_asked(request, "default") else ())

    agent.on(api.JOB_LIST, jobs)
    agent.on(api.JOB_GET, job)
    agent.on(api.ALLOC_LIST, allocs)
    return agent


def meaning(typed, namespace=""):
    with connect.session(Settings(namespace=namespace)) as session:
        target = targets.find_with_allocations(session, typed)
    if isinstance(target, targets.Target):
        return target.job.namespace, target.job.id, target.group_name
    return target.id[:4]


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("shop", ("default", "shop", "")),
        ("shop/web", ("default", "shop", "web")),
        ("shop/db", ("default", "shop/db", "")),
        ("shop/periodic", ("default", "shop", "periodic")),
        ("shop/periodic-1/web", ("default", "shop/periodic-1", "web")),
        ("shop@staging", ("staging", "shop", "")),
        ("shop/web@staging", ("staging", "shop", "web")),
        ("shop@staging/web", ("staging", "shop", "web")),
        ("ann@home", ("default", "ann@home", "")),
        ("ann@home/mail", ("default", "ann@home", "mail")),
        ("cafe", ("default", "cafe", "")),
        ("db/postgres", ("default", "db", "postgres")),
        ("db1", "db12"),
    ],
)
def test_a_word_has_one_meaning(cluster, typed, expected):
    assert meaning(typed) == expected


@pytest.mark.parametrize(
    ("typed", "namespace", "error", "words"),
    [
        ("db", "", InvalidInput, "write db/postgres for the job, or db120000 for the allocation"),
        ("caf", "", NotFound, "no allocation has the id or prefix"),
        ("shop/wbe", "", NotFound, "it has shop/web, shop/db"),
        ("shop/periodic-", "", NotFound, 'did you mean "shop/periodic-1"'),
        ("shopp/cart", "", NotFound, 'takes no prefix; did you mean "shopping/cart"'),
        ("sho", "", InvalidInput, "use a longer prefix"),
        ("shop/web", "*", InvalidInput, "write shop@default or shop@staging"),
    ],
)
def test_a_doubtful_word_is_refused_with_the_choices(cluster, typed, namespace, error, words):
    with pytest.raises(error, match=words):
        meaning(typed, namespace)


def test_a_token_that_may_not_list_jobs_can_name_a_group(cluster):
    def refuse(request):
        raise PermissionDenied("it needs list-jobs")

    cluster.on(api.JOB_LIST, refuse)
    assert meaning("shop/web@staging") == ("staging", "shop", "web")


def test_scale_and_restart_take_a_group(cluster, encamp):
    encamp("job", "scale", "-detach", "shop/web@staging", "3")
    encamp("job", "restart", "shop/web")
    (scaled,), (restarted,) = cluster.called(api.JOB_SCALE), cluster.called(api.JOB_RESTART)
    assert (scaled.namespace, scaled.job_id, scaled.group, scaled.count) == ("staging", "shop", "web", 3)
    assert (restarted.job_id, restarted.group) == ("shop", "web")
    assert "two groups" in encamp("job", "scale", "shop/web", "periodic", "3").err


def test_a_group_does_not_stop_its_job(cluster, encamp):
    result = encamp("job", "stop", "-yes", "shop/web")
    assert "takes a whole job" in result.err and not cluster.called(api.JOB_DEREGISTER)


def test_a_suggestion_repeats_the_options_that_no_variable_has(cluster, encamp, monkeypatch):
    def suggestion(*words):
        return encamp("job", "revert", *words).err.split("`")[1]

    assert suggestion("shop") == "encamp rollback shop"
    assert suggestion("shop@staging") == "encamp rollback -namespace staging shop"
    assert suggestion("-region", "eu", "-token", "secret", "shop") == "encamp rollback -region eu shop"
    monkeypatch.setenv("ENCAMP_NAMESPACE", "staging")
    assert suggestion("shop") == "encamp rollback shop"
    assert suggestion("shop@default") == "encamp rollback -namespace default shop"


def test_a_program_without_the_separator_is_no_request_for_help(encamp):
    result = encamp("forward", "shop/db", "5432", "pg_dump", "-h", "localhost")
    assert (result.code, result.out) == (1, "") and "Put -- before" in result.err
    assert encamp("forward", "-h").code == 0

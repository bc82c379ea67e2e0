"""Nothing of one namespace is in any answer, error, event or view that another team's token can get."""

import asyncio
from contextlib import suppress

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Capable
from daemon.model.base import decode, encode
from daemon.model.enums import ClientStatus
from daemon.model.errors import EncampError, PermissionDenied
from daemon.server.views.tables import TABLES
from tests.support.aclkit import GUEST, add_node, ask, everything_in, populate, request_about, token_for
from tests.support.serverkit import make_job

#: it sorts before `ours`, so that a page which is filtered too late would be empty.
MARKER = "marker"
#: all that a team is commonly given besides its namespace.
RULES = f"""{everything_in("ours")}
node {{ policy = "read" }}
operator {{ policy = "read" }}
node_pool "default" {{ policy = "read" }}
"""


class Frames:
    """A stream that keeps what it is sent."""

    def __init__(self):
        self.sent = []

    async def send(self, data):
        self.sent.append(data)

    async def recv(self):
        await asyncio.Event().wait()


async def everything_said(kit, operation, request):
    """The answer, the frames or the error."""
    frames = Frames() if operation.is_stream else None
    try:
        with suppress(TimeoutError):
            async with asyncio.timeout(0.1):
                return await kit.dispatcher.call(operation.name, encode(request), GUEST, stream=frames)
    except EncampError as error:
        return f"{error} {error.details}".encode()
    return b"".join(frames.sent) if frames else b""


@pytest.fixture
async def teams(guarded):
    """The server, our token, and the words that only the other team may know."""
    node, state = await add_node(guarded), guarded.server.context.state
    await populate(guarded, node, "ours")
    alloc = await populate(guarded, node, MARKER)
    theirs = await token_for(guarded, MARKER, everything_in(MARKER))
    await guarded.report(node, alloc, ClientStatus.RUNNING, healthy=False)
    await guarded.run_and_settle(make_job(f"{MARKER}-large", namespace=MARKER, count=500))
    ours = await token_for(guarded, "ours", RULES)
    rows = (*state.allocs(), *state.evals(), *state.deployments())
    ids = [row.id[:8] for row in rows if row.namespace == MARKER]
    return guarded, ours.secret_id, [MARKER, theirs.accessor_id, theirs.secret_id, *ids]


def variants(state, operation, token):
    """Requests about our objects, in our namespace, in all and in none; and those that match by a short prefix."""
    fields = operation.request.__struct_fields__
    for namespace in ("ours", "*", "", "oops"):
        yield request_about(state, operation, "ours", token=token, namespace=namespace)
    for node in state.nodes() if "node" in fields else ():
        yield request_about(state, operation, "ours", token=token, node=node.id)
    if operation is api.SEARCH_FUZZY:
        # a part of the marker, and a part of our name
        yield from (operation.request(token=token, namespace="*", text=text) for text in ("ark", "our"))
    if operation is api.VIEW_STREAM:
        [node] = state.nodes()
        for table in TABLES:
            for more in ({}, {"node": node.id}, {"job": "ours"}):
                yield api.ViewRequest(token=token, spec=api.ViewSpec(table=table, **more))
    if getattr(operation.needs.of, "kind", "") in ("allocation", "evaluation", "deployment"):
        for row in (*state.allocs_by_job(MARKER, MARKER), *state.evals_by_job(MARKER, MARKER)):
            yield replace(
                request_about(state, operation, "ours", token=token), **{operation.needs.of.field: row.id[:4]}
            )


async def test_no_answer_has_the_marker(teams):
    kit, token, secret_words = teams
    state, heard = kit.server.context.state, {}
    # reads first: the writes stop and purge our own objects
    operations = sorted(api.OPERATIONS.values(), key=lambda each: (each.is_write, each is api.JOB_DEREGISTER))
    for operation in (each for each in operations if isinstance(each.needs, Capable)):
        for request in list(variants(state, operation, token)):
            said = await everything_said(kit, operation, request)
            heard[operation.name] = heard.get(operation.name, b"") + said
            assert not [word for word in secret_words if word.encode() in said], (operation.name, said)
    # the search would find something: the same requests show our own objects, and completion uses these lists
    lists = "Job.List Alloc.List Eval.List Deployment.List Service.List Variables.List HostVolume.List"
    lists += " Search.PrefixSearch Search.FuzzySearch Event.Subscribe Job.GetServiceRegistrations"
    for name in (*lists.split(), "Event.Stream", "View.Stream", "Node.GetNode", "ACL.ListPolicies"):
        assert b"ours" in heard[name], name


async def test_asking_for_it_by_name_tells_nothing_about_what_is_there(teams):
    kit, token, _ = teams
    state = kit.server.context.state
    for operation in api.OPERATIONS.values():
        if isinstance(operation.needs, Capable) and getattr(operation.needs.of, "kind", "job") in (
            "job",
            "submitted job",
        ):
            there, absent = [
                await everything_said(kit, operation, request_about(state, operation, name, token=token))
                for name in (MARKER, "absent")
            ]
            # a one-time secret is new each time, and is about no namespace
            if not operation.is_stream and operation is not api.ONE_TIME_CREATE:
                assert there.replace(MARKER.encode(), b"absent") == absent, operation.name


async def test_pages_and_counts_are_of_our_objects_only(teams):
    kit, token, _ = teams
    for operation in (api.JOB_LIST, api.ALLOC_LIST, api.SERVICE_LIST, api.VARIABLE_LIST, api.VOLUME_LIST):
        request = operation.request(token=token, namespace="*", per_page=1)
        said = await everything_said(kit, operation, request)
        assert b"ours" in said and not decode(said, operation.response).next_token, operation.name
    request = api.ViewRequest(token=token, spec=api.ViewSpec(table="allocs"))
    frame = decode(await everything_said(kit, api.VIEW_STREAM, request), api.ViewFrame)
    assert (frame.total, frame.overview.allocs, sum(frame.overview.jobs.values())) == (1, {"running": 1}, 1)
    assert set(frame.capabilities) == {"", "ours"} and "register-job" in frame.capabilities["ours"]


async def test_a_rule_for_all_namespaces_does_not_make_a_star_one_of_them(teams):
    kit, _, _ = teams
    token = await token_for(kit, "one", everything_in("ours"))
    with pytest.raises(PermissionDenied):
        await ask(kit, api.JOB_DEREGISTER, token, namespace="*", id=MARKER)
    most = await token_for(kit, "most", f'{everything_in("*")}\nnamespace "{MARKER}" {{ policy = "deny" }}')
    for operation in (api.JOB_LIST, api.VARIABLE_LIST):
        said = await everything_said(kit, operation, operation.request(token=most.secret_id, namespace="*"))
        assert b"ours" in said and MARKER.encode() not in said

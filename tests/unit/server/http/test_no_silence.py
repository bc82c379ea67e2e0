"""Each query parameter of Nomad and each field of a request makes a difference, or causes a warning or a refusal.

Reads go to a real server, and must answer differently. Everything else is only recorded, so that all requests find the
same state, and must reach the agent differently.
"""

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.config.settings import ServerSettings
from daemon.http.exchange import own_fields
from daemon.http.route import PARAMETER
from daemon.http.routes import all_routes
from daemon.model.security.login import BindingRule
from daemon.model.server import ServerHealth
from daemon.nomad_json.write import to_nomad
from tests.support.aclkit import WITH_ACLS, add_node, populate, token_for
from tests.support.httpkit import HttpKit
from tests.support.requests import least_answer, least_request
from tests.support.serverkit import Kit, make_job
from tests.support.virtual_time import monotonic

#: for all routes that read, or write.
OF_READS = "prefix=zzzz filter=%3D per_page=1 reverse=true index=99999999&wait=7s unheard_of=1"
OF_WRITES = "idempotency_token=k unheard_of=1"
#: by the beginning of a route.
OF_ROUTES = {
    "GET /v1/jobs": "meta=true",
    "GET /v1/job/{}/allocations": "all=true",
    "GET /v1/job/{}/deployment": "all=true",
    "GET /v1/job/{}/versions": "diff_version=9 diff_tag=t",
    "GET /v1/job/{}/submission": "version=7",
    "DELETE /v1/job/{}": "purge=true global=true eval_priority=7 no_shutdown_delay=true",
    "GET /v1/nodes": "resources=true os=true",
    "GET /v1/allocations": "resources=true",
    "PUT /v1/allocation/{}/stop": "no_shutdown_delay=true reschedule=true",
    "GET /v1/client/fs": "path=b offset=7 limit=7 origin=end",
    "GET /v1/client/stats": "node_id=zzzz",
    "GET /v1/evaluations": "status=failed job=zzzz",
    "GET /v1/evaluation/{}": "related=true",
    "PUT /v1/agent/join": "address=b:1",
    "PUT /v1/agent/force-leave": "node=b prune=true",
    "GET /v1/agent/health": "type=client",
    "GET /v1/agent/monitor": "log_level=WARN node_id=b server_id=b log_json=true log_include_location=true",
    "PUT /v1/operator/scheduler": "cas=77",
    "PUT /v1/operator/autopilot": "cas=77",
    "PUT /v1/operator/keyring/rotate": "full=true algo=rot13 publish_time=7",
    "DELETE /v1/operator/keyring": "force=true",
    "GET /v1/acl/tokens": "global=true",
    "PUT /v1/var/": "cas=77",
    "DELETE /v1/var/": "cas=77",
    "GET /v1/service/": "choose=x",
    "GET /v1/volumes": "node_id=zzzz node_pool=zzzz plugin_id=zzzz",
    "GET /v1/plugins": "type=other",
    "DELETE /v1/volume/": "force=true node=b",
    "GET /v1/scaling/policies": "job=zzzz type=zzzz",
}
#: what a route needs before it does anything: in its query, and in its body.
NEEDED = {
    "GET /v1/client/fs/logs": "task=a&type=stdout",
    "GET /v1/client/fs": "path=a&offset=1",
    "GET /v1/volumes": "type=host",
    "GET /v1/job/{}/submission": "version=0",
    "GET /v1/client": "node_id=NODE",
    "PUT /v1/client": "node_id=NODE",
    "PUT /v1/operator/raft": "id=a",
    "DELETE /v1/operator/raft": "id=a",
}
BODIES = {
    api.JOB_PARSE: {"JobHCL": 'job "a" {}'},
    api.VOLUME_PUT: {"Volume": {"ID": "volume-a", "Name": "a", "PluginID": "mkdir", "HostPath": "/a"}},
    api.CSI_PUT: {"Volumes": [{"ID": "a", "Name": "a", "PluginID": "a", "ExternalID": "a"}]},
    api.BATCH_JOB: {"Command": ["true"]},
    api.TOKEN_PUT: {"AccessorID": "a"},
    api.SEARCH_FUZZY: {"Text": "aa"},
    **dict.fromkeys((api.JOB_REGISTER, api.JOB_PLAN, api.JOB_VALIDATE), {"Job": to_nomad(make_job("a"))}),
}
OTHER = {
    str: "other",
    int: 77,
    int | None: 77,
    bytes: "b3RoZXI=",
    dict[str, str]: {"a": "b"},
    tuple[str, ...]: ["b"],
}


class Recorder:
    """Stands between the HTTP API and the server."""

    def __init__(self, server):
        self._server, self.calls = server, []

    async def call(self, operation, request, **options):
        self.calls.append(request)
        if operation is api.SERVER_MEMBERS:
            return api.SERVER_MEMBERS.response(servers=(ServerHealth(id="a"), ServerHealth(id="b")))
        if operation is api.AUTH_METHOD_GET:
            return least_answer(operation)
        if operation is api.UPLOAD_WRITE:
            return operation.response(offsets=(0,))
        if operation is api.BINDING_RULE_GET:
            return operation.response(binding_rule=BindingRule(id="a", auth_method="a"))
        if operation.is_write or operation.served_by != "server" or isinstance(request, api.JobRequest):
            return least_answer(operation)
        return await self._server.call(operation, request, **options)

    @asynccontextmanager
    async def stream(self, operation, request):
        self.calls.append(request)
        yield SimpleNamespace(recv=lambda: asyncio.sleep(0))


@pytest.fixture
async def site():
    kit = await Kit(replace(WITH_ACLS, server=ServerSettings(heartbeat_grace_s=10**6))).start()
    node = await add_node(kit)
    await add_node(kit, "n2")
    for name in ("b", "a"):
        alloc = await populate(kit, node, name)
        await token_for(kit, name, 'node { policy = "read" }')
    http = HttpKit(kit)
    recorder = http.app._client = Recorder(http.app._client)
    ids = {
        "/job/": "a",
        "/evaluation/": alloc.eval_id,
        "/node/{}": node.id,
        "/deployment/": alloc.deployment_id,
        "/allocation/": alloc.id,
    }

    async def send(route, query="", body=None):
        pattern = f"{route.method} {PARAMETER.sub('{}', route.path)}"
        path = PARAMETER.sub(next((id_ for part, id_ in ids.items() if part in pattern), "a"), route.path)
        needed = next((each for start, each in NEEDED.items() if pattern.startswith(start)), "")
        query = f"namespace={'a' if '{' in pattern else '*'}&{route.flag}&{needed.replace('NODE', node.id)}&{query}"
        recorder.calls, began = [], monotonic()
        answer = await http.send(route.method, f"{path}?{query}", body)
        seen = (answer.status, answer.body, answer.headers.get("x-nomad-nexttoken"), monotonic() - began > 5)
        warnings = answer.headers.get("x-encamp-warnings", "")
        return SimpleNamespace(answer=answer, seen=seen, warnings=warnings, calls=recorder.calls)

    yield send
    await kit.close()


def routes(*methods):
    # these never end, or need a real agent or backup
    left_out = (
        None,
        api.AGENT_SELF,
        api.FS_STAT,
        api.EVENT_SUBSCRIBE,
        api.SNAPSHOT_SAVE,
        api.SNAPSHOT_RESTORE,
    )
    return [each for each in all_routes() if each.method in methods and each.operation not in left_out]


def body_of(route):
    """A body that the route accepts, and the fields that it may have."""
    operation = route.operation
    least = to_nomad(least_request(operation, "a"))
    fields = own_fields(operation.request)
    whole = route.body or next((each for each in ("spec", "pool", "quota", "config") if each in fields), "")
    known = next((body for each, body in BODIES.items() if each is operation), None)
    if whole:
        return known or least[fields[whole][0]], own_fields(fields[whole][1])
    fields = {name: each for name, each in fields.items() if name not in PARAMETER.findall(route.path)}
    required = {each.name for each in msgspec.structs.fields(operation.request) if each.required}
    given = {key: least[key] for name, (key, _) in fields.items() if name in required}
    return known or given, fields


@pytest.mark.thorough
async def test_each_parameter_has_an_effect_or_causes_a_warning(site):
    silent = []
    for route in routes("GET", "PUT", "DELETE"):
        pattern = f"{route.method} {PARAMETER.sub('{}', route.path)}"
        body = body_of(route)[0] if route.method == "PUT" else None
        before = await site(route, body=body)
        own = " ".join(each for start, each in OF_ROUTES.items() if pattern.startswith(start))
        common = (OF_READS if route.method == "GET" else OF_WRITES).split()
        for query in (*common, *own.split()) if before.answer.status < 400 else ():
            after, name = await site(route, query, body), query.partition("=")[0]
            if token := after.answer.headers.get("x-nomad-nexttoken"):
                assert (await site(route, f"{query}&next_token={token}")).seen != after.seen, pattern
            if after.seen != before.seen or f"parameter {name} " in after.warnings:
                continue
            items = len(before.answer.json) if isinstance(before.answer.json, list) else 0
            needed = {"index": 0, "prefix": 1, "per_page": 2, "reverse": 2}.get(name, 0)
            is_read_here = query in common and route.method == "GET" and route.operation.served_by == "server"
            if items >= needed and (is_read_here or after.calls == before.calls):
                silent.append(f"{pattern}?{query}")
    assert not silent, "\n".join(silent)


async def test_each_field_of_a_body_has_an_effect_or_causes_a_warning(site):
    silent, refused = [], []
    for route in routes("PUT"):
        if route.is_raw:
            continue
        body, fields = body_of(route)
        before = await site(route, body=body)
        if before.answer.status >= 400 and route.operation.request not in map(type, before.calls):
            refused.append(f"{route.path}: {before.answer.text}")
        # the routes set this one themselves
        fields = {name: each for name, each in fields.items() if name != "is_spelled_out"}
        for key, kind in (*fields.values(), ("UnheardOf", str)):
            other = not body.get(key) if kind is bool else OTHER.get(kind)
            after = await site(route, body=body | {key: other}) if other is not None else None
            if (
                after
                and (after.calls, after.seen) == (before.calls, before.seen)
                and key not in after.warnings
                and after.answer.status < 400
            ):
                silent.append(f"{route.path}: {key}")
    assert not silent + refused, "\n".join(silent + refused)

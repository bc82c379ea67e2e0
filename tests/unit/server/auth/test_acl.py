"""Tokens from their creation to their end, on one server."""

import asyncio
import logging
import uuid

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Principal, Role
from daemon.model.enums import ClientStatus
from daemon.model.errors import Conflict, EncampError, InvalidInput, NotFound, PermissionDenied, Unavailable
from daemon.model.job import VolumeRequest
from daemon.model.scopes import Capabilities, Namespace
from daemon.model.security.acl import AclRole, Link, Token, Workload
from daemon.model.security.credentials import Identity
from daemon.model.storage.volume import DynamicVolume
from daemon.state.state import State
from tests.support.aclkit import (
    WITH_ACLS,
    add_node,
    ask,
    everything_in,
    new_token,
    populate,
    put_policy,
    token_for,
)
from tests.support.serverkit import Kit, make_job

READ = 'namespace "default" { policy = "read" }'
SECRET = "2b778dd9-f5f1-4f29-b4b4-9a5fa948757a"


async def bootstrap(kit, secret=""):
    return (await kit.call(api.ACL_BOOTSTRAP, api.BootstrapRequest(bootstrap_secret=secret))).token


@pytest.mark.real_time
async def test_the_bootstrap_works_once_and_again_after_a_reset(tmp_path):
    kit = await Kit(replace(WITH_ACLS, data_dir=tmp_path)).start()
    try:
        await kit.until("the feature level", lambda: kit.server.context.state.feature_level > 1)
        with pytest.raises(InvalidInput, match="UUID"):
            await bootstrap(kit, "password")
        first = await bootstrap(kit, SECRET)
        assert (first.secret_id, first.type, first.global_) == (SECRET, "management", True)
        await kit.call(api.TOKEN_DELETE, api.IdWrite(id=first.accessor_id))
        for content in ("", "1", "junk", f"{first.create_index}\n"):
            with pytest.raises(InvalidInput, match=rf"already done \(reset index: {first.create_index}\)"):
                await bootstrap(kit)
            (tmp_path / "acl-bootstrap-reset").write_text(content)
        await ask(kit, api.TOKEN_LIST, await bootstrap(kit))
        with pytest.raises(InvalidInput, match="already done"):
            await bootstrap(kit)
    finally:
        await kit.close()


async def test_without_acls_a_token_is_ignored(kit):
    await ask(kit, api.JOB_LIST, "anything", Caller(Role.READER))
    with pytest.raises(PermissionDenied, match="no rights of its own"):
        await ask(kit, api.JOB_LIST, "anything")
    with pytest.raises(InvalidInput, match="ACL support disabled"):
        await bootstrap(kit)


async def test_a_token_replaces_the_rights_of_the_key(guarded):
    reader, manager = await token_for(guarded, "read", READ), await new_token(guarded, type="management")
    for role in (Role.LOCAL, Role.OPERATOR):
        await ask(guarded, api.NODE_LIST, "", Caller(role))
        with pytest.raises(
            PermissionDenied, match='needs the rule node { policy = "read" }, which the token .read. '
        ):
            await ask(guarded, api.NODE_LIST, reader, Caller(role))
    for role in (Role.READER, Role.NODE, Role.HTTP):
        await ask(guarded, api.SYSTEM_GC, manager, Caller(role))
        with pytest.raises(PermissionDenied):
            await ask(guarded, api.SYSTEM_GC, "", Caller(role))
    with pytest.raises(PermissionDenied, match="unknown"):
        await ask(guarded, api.JOB_LIST, manager, Caller(Role.STRANGER))


async def test_without_a_token_http_has_the_anonymous_policy(guarded):
    passed_on = {"caller": Caller(Role.OPERATOR), "on_behalf_of": Principal(Role.HTTP)}
    for how in ({"caller": Caller(Role.HTTP)}, passed_on, {}):
        await ask(guarded, api.STATUS_LEADER, **how)
        with pytest.raises(
            PermissionDenied, match="read-job in namespace 'default', which a request without a token"
        ):
            await ask(guarded, api.SERVICE_LIST, **how)
    await put_policy(guarded, "anonymous", READ)
    await ask(guarded, api.SERVICE_LIST, **passed_on)
    await ask(guarded, api.ROOT_KEY_LIST, caller=Caller(Role.HTTP))
    with pytest.raises(PermissionDenied, match="token not found"):
        await ask(guarded, api.SERVICE_LIST, SECRET)


async def test_roles_and_policies_take_effect_at_once(guarded):
    await put_policy(guarded, "read", READ)
    role = AclRole(name="readers", policies=(Link(name="read"),))
    role = (await guarded.call(api.ROLE_PUT, api.RolePutRequest(role=role))).role
    with pytest.raises(Conflict, match="already exists"):
        await guarded.call(api.ROLE_PUT, api.RolePutRequest(role=replace(role, id="")))
    token = await new_token(guarded, roles=(Link(name="readers"),))
    await guarded.call(api.ROLE_PUT, api.RolePutRequest(role=replace(role, name="viewers")))
    assert (await ask(guarded, api.TOKEN_SELF, token)).token.roles == (Link(id=role.id, name="viewers"),)
    await ask(guarded, api.JOB_LIST, token)
    with pytest.raises(InvalidInput, match="read:2:"):
        await put_policy(guarded, "read", 'node { policy = "write" }\nnamespace "default" { policy = "all" }')
    assert (await ask(guarded, api.POLICY_GET, token, name="read")).policy.rules == READ
    await guarded.call(api.ROLE_DELETE, api.IdWrite(id=role.id))
    with pytest.raises(PermissionDenied, match="it has no policies"):
        await ask(guarded, api.JOB_LIST, token)


async def test_a_client_token_reads_only_itself(guarded):
    ours, theirs = await token_for(guarded, "ours", READ), await token_for(guarded, "theirs", READ)
    assert (await ask(guarded, api.TOKEN_GET, ours, id=ours.accessor_id)).token == ours
    assert [each.name for each in (await ask(guarded, api.POLICY_LIST, ours)).policies] == ["ours"]
    for operation, fields in (
        (api.TOKEN_GET, {"id": theirs.accessor_id}),
        (api.POLICY_GET, {"name": "theirs"}),
    ):
        with pytest.raises(PermissionDenied, match="management token"):
            await ask(guarded, operation, ours, **fields)


@pytest.mark.parametrize(
    ("fields", "error", "words"),
    [
        ({}, InvalidInput, "missing policies"),
        ({"type": "management", "policies": ("a",)}, InvalidInput, "cannot have policies"),
        ({"policies": ("a b",)}, InvalidInput, "valid policy name"),
        ({"roles": (Link(name="none"),)}, NotFound, "role not found"),
        ({"policies": ("a",), "ttl_s": 59}, InvalidInput, "after 1m"),
        ({"policies": ("a",), "ttl_s": 86_401}, InvalidInput, "to 24h"),
        ({"policies": ("a",), "accessor_id": SECRET}, NotFound, "token not found"),
        ({"policies": ("a",), "accessor_id": SECRET, "secret_id": "short"}, InvalidInput, "UUID"),
    ],
)
async def test_bad_tokens_are_refused(guarded, fields, error, words):
    with pytest.raises(error, match=words):
        await new_token(
            guarded, *fields.get("policies", ()), **{k: v for k, v in fields.items() if k != "policies"}
        )
    assert not len(guarded.server.context.state.acl.tokens)


async def test_an_update_keeps_the_secret_and_the_expiry(guarded):
    token = await new_token(guarded, "a", ttl_s=600)
    changed = Token(accessor_id=token.accessor_id, name="new", policies=("b",))
    after = (await guarded.call(api.TOKEN_PUT, api.TokenPutRequest(acl_token=changed))).token
    assert after == replace(token, name="new", policies=("b",), modify_index=after.modify_index)
    with pytest.raises(InvalidInput, match="cannot change"):
        await guarded.call(api.TOKEN_PUT, api.TokenPutRequest(acl_token=replace(changed, global_=True)))


class Sink:
    async def send(self, data):
        pass


@pytest.mark.parametrize("end", ["deleted", "expired", "policy"])
@pytest.mark.parametrize("is_stream", [True, False])
async def test_streams_and_blocking_queries_end_with_the_right(guarded, end, is_stream):
    token, other = await token_for(guarded, "read", READ, ttl_s=60), await token_for(guarded, "other", READ)

    def follow(token):
        if is_stream:
            return asyncio.create_task(ask(guarded, api.EVENT_STREAM, token, stream=Sink()))
        return asyncio.create_task(ask(guarded, api.JOB_LIST, token, min_query_index=10**6))

    ours, theirs = follow(token), follow(other)
    await asyncio.sleep(58)
    assert not ours.done()
    if end == "deleted":
        await guarded.call(api.TOKEN_DELETE, api.IdWrite(id=token.accessor_id))
    elif end == "policy":
        await put_policy(guarded, "read", 'node { policy = "read" }')
    with pytest.raises(
        PermissionDenied, match={"deleted": "not found", "expired": "expired", "policy": "does not have"}[end]
    ):
        await asyncio.wait_for(ours, 3.5 if end == "expired" else 0.01)
    assert not theirs.done()
    theirs.cancel()
    await asyncio.wait([theirs])


async def test_expired_tokens_are_deleted_later(guarded):
    kept, _ = await new_token(guarded, "a"), await new_token(guarded, "a", ttl_s=60)
    guarded.server.context.clock.wall_ns = lambda: kept.create_time_ns + 3700 * 10**9
    await asyncio.sleep(61)
    assert [each.accessor_id for each in guarded.server.context.state.acl.tokens.values()] == [
        kept.accessor_id
    ]


async def test_secrets_are_stored_encrypted_and_survive_rotation_and_snapshots(guarded, caplog):
    caplog.set_level(logging.DEBUG)
    state, token = guarded.server.context.state, await token_for(guarded, "read", READ)
    [old] = state.variables.root_keys
    await guarded.call(api.ROOT_KEY_ROTATE, api.Write())
    await guarded.until("the new key", lambda: all(each[2].key_id != old.id for each in state.acl.secrets()))
    await guarded.call(api.ROOT_KEY_REMOVE, api.IdWrite(id=old.id))
    pieces = list(state.snapshot().pieces())
    assert token.secret_id.encode() not in b"".join(pieces) and token.secret_id not in caplog.text + repr(
        token
    )
    state.take_over(State.restore(pieces))
    assert (await ask(guarded, api.TOKEN_SELF, token)).token == token


async def test_only_who_may_run_containers_registers_the_folder_of_a_project(guarded):
    folder = DynamicVolume(id=str(uuid.UUID(int=1)), name="a..folder", node_id="n", host_path="/srv/a")
    rules = 'namespace "default" { capabilities = ["host-volume-create", "host-volume-register"] }'
    with pytest.raises(PermissionDenied, match="register-job"):
        await ask(guarded, api.VOLUME_PUT, await token_for(guarded, "storage", rules), volume=folder)
    space = Namespace(name="plain", capabilities=Capabilities(enabled_task_drivers=("exec",)))
    await guarded.call(api.NAMESPACE_PUT, api.NAMESPACE_PUT.request(spec=space))
    with pytest.raises(InvalidInput, match="does not allow the docker driver"):
        await guarded.call(api.VOLUME_PUT, api.VOLUME_PUT.request(volume=folder, namespace="plain"))


async def test_jobs_need_rules_for_their_volumes_and_purges(guarded):
    rules = (
        'namespace "default" { capabilities = ["register-job", "deregister-job", "host-volume-create"] }\n'
    )
    token = await token_for(guarded, "ci", f'{rules}host_volume "data-*" {{ policy = "read" }}')

    def mounting(source, read_only):
        return make_job(group={"volumes": {"v": VolumeRequest(name="v", source=source, read_only=read_only)}})

    await ask(guarded, api.JOB_REGISTER, token, job=mounting("data-1", True))
    for job in (mounting("data-1", False), mounting("etc", True)):
        with pytest.raises(PermissionDenied, match="mount-read.* for the host volume"):
            await ask(guarded, api.JOB_REGISTER, token, job=job)
    with pytest.raises(PermissionDenied, match="purge-job"):
        await ask(guarded, api.JOB_DEREGISTER, token, id="web", purge=True)
    with pytest.raises(PermissionDenied, match="host-volume-register"):
        await ask(
            guarded,
            api.VOLUME_PUT,
            token,
            volume=DynamicVolume(id="v", name="v", node_id="", host_path="/srv/x"),
        )
    await guarded.call(api.JOB_SCALE, api.JobScaleRequest(job_id="web", group="g", count=2))
    await ask(guarded, api.JOB_DEREGISTER, token, id="web")
    by_token = f"the token 'ci' ({token.accessor_id[:8]})"
    versions = guarded.server.context.state.job_versions("default", "web")
    assert [each.submitted_by for each in versions] == [by_token, "a local user", by_token]
    listed = await guarded.call(api.JOB_RELEASES, api.IdQuery(id="web"))
    assert [each.record.who for each in listed.versions] == ["ci", "a local user", "ci"]


async def test_exec_without_isolation_needs_its_own_capability(guarded):
    alloc = await populate(guarded, await add_node(guarded), "ours")
    token = await token_for(guarded, "write", 'namespace "ours" { policy = "write" }')
    with pytest.raises(PermissionDenied, match="alloc-node-exec"):
        await ask(guarded, api.ALLOC_EXEC, token, stream=Sink(), id=alloc.id, task="")


@pytest.mark.parametrize(
    ("words", "lacking"),
    [
        ('policy = "read"', "alloc-forward"),
        ('policy = "write"', "alloc-node-exec"),
        ('capabilities = ["alloc-node-exec"]', "alloc-forward"),
        ('capabilities = ["alloc-exec", "alloc-node-exec"]', ""),
        ('capabilities = ["alloc-exec", "alloc-forward"]', ""),
    ],
)
async def test_a_port_of_a_task_without_isolation_needs_the_right_to_exec_or_to_forward(
    guarded, words, lacking
):
    alloc = await populate(guarded, await add_node(guarded), "ours")
    token = await token_for(guarded, "p", f'namespace "ours" {{ {words} }}')
    # a request that is allowed finds no connection to the node
    with pytest.raises(PermissionDenied if lacking else Unavailable, match=lacking or "connect"):
        await ask(guarded, api.ALLOC_FORWARD, token, stream=Sink(), id=alloc.id, port="80")


async def test_the_identity_of_a_task_is_a_token(guarded):
    node = await add_node(guarded)
    identities = (Identity(), Identity(name="vault", aud=("nomadproject.io",)))
    await guarded.run_and_settle(make_job(task={"identities": identities}))
    [alloc] = guarded.allocs("web")
    request = api.TokensRequest(node_id=node.id, secret_id=node.secret_id, alloc_id=alloc.id, task="t")
    tokens = (await guarded.call(api.NODE_TOKENS, request)).tokens
    own = tokens["default"]
    for path in ("nomad/jobs/web", "common/key"):
        await guarded.call(api.VARIABLE_PUT, api.VariablePutRequest(path=path, items={"k": "v"}))

    async def in_a_template(path):
        want = api.Want(kind=api.SourceKind.VARIABLE, name=path, alloc_id=alloc.id, task="t")
        asked = api.SourcesRequest(node_id=node.id, secret_id=node.secret_id, wants=(want,))
        [found] = (await guarded.call(api.NODE_SOURCES, asked)).found
        return found.index, len(found.variables)

    await ask(guarded, api.SERVICE_LIST, own)
    assert [each.path for each in (await ask(guarded, api.VARIABLE_LIST, own)).variables] == [
        "nomad/jobs/web"
    ]
    head, claims, signature = own.split(".")
    for token, operation, fields, words in (
        (own, api.VARIABLE_GET, {"path": "common/key"}, "the task 'default/web/g/t'"),
        (own, api.JOB_GET, {"id": "web"}, "read-job"),
        (tokens["vault"], api.SERVICE_LIST, {}, "named identity"),
        (f"{head}.{tokens['vault'].split('.')[1]}.{signature}", api.SERVICE_LIST, {}, "not found"),
        (f"e30.{claims}.", api.SERVICE_LIST, {}, "not found"),
    ):
        with pytest.raises(PermissionDenied, match=words):
            await ask(guarded, operation, token, **fields)
    before = await in_a_template("common/key")
    await put_policy(
        guarded, "other", everything_in("default"), job_acl=Workload(namespace="default", job_id="api")
    )
    assert (await in_a_template("common/key"))[1] == before[1] == 0
    await put_policy(
        guarded, "web", everything_in("default"), job_acl=Workload(namespace="default", job_id="web")
    )
    assert (await ask(guarded, api.VARIABLE_GET, own, path="common/key")).variable.items == {"k": "v"}
    after = await in_a_template("common/key")
    assert after[0] > before[0] and after[1] == 1, "a waiting template learns of the policy"
    await guarded.report(node, alloc, ClientStatus.COMPLETE)
    with pytest.raises(PermissionDenied, match="has terminated"):
        await ask(guarded, api.SERVICE_LIST, own)


async def test_check_says_whether_and_why(guarded):
    token = await token_for(guarded, "read", READ)
    [verdict] = (await ask(guarded, api.ACL_CHECK, token, operation="job.register")).verdicts
    assert (verdict.operation, verdict.allowed) == (
        "Job.Register",
        False,
    ) and "closest match" in verdict.reason
    allowed = {each.operation for each in (await ask(guarded, api.ACL_CHECK, token)).verdicts if each.allowed}
    assert "Job.List" in allowed and not any(
        api.OPERATIONS[name].is_write for name in allowed if "ACL" not in name
    )
    with pytest.raises(InvalidInput, match="neither an operation"):
        await ask(guarded, api.ACL_CHECK, token, operation="fly")


@pytest.mark.parametrize("ttl_s", [0, 3600])
async def test_an_update_with_another_ttl_is_refused(guarded, ttl_s):
    token = await new_token(guarded, "p", ttl_s=ttl_s)
    await guarded.call(api.TOKEN_PUT, api.TokenPutRequest(acl_token=token, expiration_ttl_ns=ttl_s * 10**9))
    with pytest.raises(InvalidInput, match="cannot update expiration TTL"):
        await guarded.call(api.TOKEN_PUT, api.TokenPutRequest(acl_token=token, expiration_ttl_ns=600 * 10**9))


async def test_a_role_with_a_deleted_policy_can_be_updated(guarded):
    async def put(role):
        return (await guarded.call(api.ROLE_PUT, api.RolePutRequest(role=role))).role

    await put_policy(guarded, "p", READ)
    role = await put(AclRole(name="r", policies=(Link(name="p"),)))
    await guarded.call(api.POLICY_DELETE, api.NameWrite(name="p"))
    assert (await put(replace(role, description="new"))).description == "new"
    with pytest.raises(EncampError, match="'other'"):
        await put(replace(role, policies=(Link(name="other"),)))


async def test_blocked_descendants_create_no_tokens_for_a_while(guarded):
    async def child_of(token):
        return (await ask(guarded, api.TOKEN_PUT, token, acl_token=Token(type="management"))).token

    leaver = await new_token(guarded, type="management")
    grandchild = await child_of(await child_of(leaver))
    successor = await child_of(leaver)
    unrelated = await new_token(guarded, type="management")
    await ask(guarded, api.DESCENDANTS_BLOCK, successor, id=leaver.accessor_id)
    with pytest.raises(PermissionDenied, match="is being revoked"):
        await child_of(grandchild)
    await child_of(successor)
    await child_of(unrelated)
    await asyncio.sleep(601)
    await child_of(grandchild)

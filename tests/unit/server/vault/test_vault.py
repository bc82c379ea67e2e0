"""Tasks with a `vault` block on the servers: what they may read, what is issued to them, and what `job run` says."""

import asyncio
import base64
import json

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.config.settings import AclSettings
from daemon.model.enums import JobType
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.policies import ParameterizedConfig
from daemon.model.scopes import Namespace
from daemon.model.security.acl import Policy, Workload
from daemon.model.security.credentials import Identity
from daemon.model.security.vault import DefaultIdentity, Vault, VaultSettings, covers
from daemon.model.template import Template
from daemon.server.config import ServerConfig
from tests.support.serverkit import Kit, make_job, make_node

KEY = (
    ec.generate_private_key(ec.SECP256R1())
    .public_key()
    .public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    .decode()
)
ATTRIBUTES = {**make_node().attributes, ATTRIBUTE: str(LEVEL)}


async def started(**config):
    kit = await Kit(ServerConfig(data_dir=None, **config)).start()
    kit.own = await kit.node(attributes=ATTRIBUTES)
    await kit.call(api.NAMESPACE_PUT, api.NamespacePutRequest(spec=Namespace(name="team")))
    return kit


@pytest.fixture
async def kit():
    kit = await started(acl=AclSettings(enabled=True))
    yield kit
    await kit.close()


@pytest.fixture
async def real():
    identity = DefaultIdentity(extra_claims={"where": "${job.namespace}:${node.pool}", "sub": "forged"})
    kit = await started(vaults={"default": VaultSettings(default_identity=identity)})
    yield kit
    await kit.close()


def job_with(vault, text="", name="web", **task):
    templates = (Template(data=text, destination="secrets/a"),) if text else ()
    return make_job(name, task={"vault": vault, "templates": templates, **task})


async def runs(kit, vault, name="web", **task):
    await kit.run_and_settle(job_with(vault, name=name, **task))
    return kit.live(name)[0]


async def grant(kit, policy, path, operation=api.VAULT_GRANT, **facts):
    await kit.call(operation, api.VaultGrantRequest(policy=policy, path=path, **facts))


def asks(kit, alloc, path, namespace="default", known=-1):
    want = api.Want(
        kind=api.SourceKind.VARIABLE,
        name=path,
        namespace=namespace,
        alloc_id=alloc.id,
        task="t",
        known_index=known,
    )
    request = api.SourcesRequest(
        node_id=kit.own.id, secret_id=kit.own.secret_id, wants=(want,), max_query_time_ns=10**10
    )
    return kit.call(api.NODE_SOURCES, request)


async def readable(kit, alloc, *paths, namespace="default"):
    for path in paths:
        await kit.call(
            api.VARIABLE_PUT, api.VariablePutRequest(path=path, items={"k": "v"}, namespace=namespace)
        )
    return [path for path in paths if (await asks(kit, alloc, path, namespace)).found[0].variables]


async def issue(kit, alloc, path="pki/issue/web", **arguments):
    request = api.IssueRequest(
        node_id=kit.own.id, secret_id=kit.own.secret_id, alloc_id=alloc.id, task="t", path=path, arguments=arguments,
        public_key=KEY,
    )  # fmt: skip
    return await kit.call(api.NODE_ISSUE, request)


async def test_a_task_reads_below_its_namespace_and_job_in_any_mount(kit):
    own = ["kv/default/web", "kv/default/web/db", "a.b/default/web/c/d"]
    others = [
        "kv/default/web2",
        "kv/default/db/web",
        "kv/team/web",
        "kv/web",
        "default/web",
        "a/b/default/web",
    ]
    assert await readable(kit, await runs(kit, Vault()), *own, *others) == own
    assert await readable(kit, kit.live("web")[0], "kv/default/web", "kv/team/web", namespace="team") == []
    assert await readable(kit, await runs(kit, None, "plain"), "kv/default/plain") == []
    assert await readable(kit, await runs(kit, Vault(), "web/db"), *own) == []


async def test_a_launched_job_counts_as_its_parent(kit):
    await kit.run(replace(job_with(Vault()), type=JobType.BATCH, parameterized_job=ParameterizedConfig()))
    child = (await kit.call(api.JOB_DISPATCH, api.JobDispatchRequest(job_id="web"))).dispatched_job_id
    (alloc,) = await kit.until("its allocation", lambda: kit.live(child))
    await grant(kit, "default", "kv/shared", jobs=("web",))
    assert len(await readable(kit, alloc, "kv/default/web/db", "kv/shared")) == 2


async def test_a_grant_holds_for_its_policy_job_namespace_and_whole_segments(kit):
    alloc = await runs(kit, Vault(policies=("a",), role="b"))
    await grant(kit, "a", "kv/data/one/*")
    await grant(kit, "b", "nomad/two", jobs=("web", "api"))
    await grant(kit, "default", "kv/three")
    await grant(kit, "c", "kv/policy")
    await grant(kit, "a", "kv/job", jobs=("api",))
    await grant(kit, "a", "kv/space", namespace="team")
    await grant(kit, "a", "pki/issue/web", names=("web",))
    own = ["kv/one", "kv/one/db", "vault-nomad/two", "kv/three"]
    assert (
        await readable(kit, alloc, *own, "kv/ones", "kv/policy", "kv/job", "kv/space", "pki/issue/web") == own
    )
    assert await readable(kit, alloc, "kv/space", "kv/one", namespace="team") == []
    await grant(kit, "a", "kv/one", api.VAULT_REVOKE)
    assert await readable(kit, alloc, *own) == own[2:]
    with pytest.raises(NotFound):
        await grant(kit, "a", "kv/one", api.VAULT_REVOKE)


async def test_a_policy_that_denies_the_variable_wins(kit):
    rules = 'namespace "default" {\nvariables {\npath "kv/default/web" { capabilities = ["deny"] }\n}\n}'
    policy = Policy(name="no", rules=rules, job_acl=Workload(namespace="default", job_id="web"))
    await kit.call(api.POLICY_PUT, api.PolicyPutRequest(policy=policy))
    assert await readable(kit, await runs(kit, Vault()), "kv/default/web") == []


async def test_a_grant_wakes_the_node_that_waits(kit):
    alloc = await runs(kit, Vault())
    assert await readable(kit, alloc, "kv/db") == []
    waiting = asyncio.ensure_future(asks(kit, alloc, "kv/db", known=kit.server.context.state.index))
    await grant(kit, "default", "kv")
    assert (await waiting).found[0].variables


async def test_a_certificate_has_only_names_that_are_granted_at_its_path(kit):
    alloc = await runs(kit, Vault(policies=("p",)))
    await grant(kit, "p", "pki/issue/web", names=("*.example.com", "10.0.0.0/8"))
    await grant(kit, "p", "other/issue/web", names=("a.example.com",))
    issued = await issue(
        kit, alloc, common_name="a.example.com", alt_names="b.c.example.com", ip_sans="10.1.2.3", ttl="999d"
    )
    leaf = x509.load_pem_x509_certificate(issued.certificate.encode())
    names = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert [str(each.value) for each in names] == ["a.example.com", "b.c.example.com", "10.1.2.3"]
    assert (leaf.not_valid_after_utc - leaf.not_valid_before_utc).days == 90
    assert (
        await kit.call(api.VAULT_AUTHORITY, api.VaultAuthorityRequest(mount="pki"))
    ).roots == issued.issuing_ca
    assert (
        await issue(kit, alloc, "other/issue/web", common_name="a.example.com")
    ).issuing_ca != issued.issuing_ca
    for name, arguments in {
        "example.org": {"common_name": "example.org", "exclude_cn_from_sans": "true"},
        "b.example.org": {"alt_names": "b.example.com,b.example.org"},
        "11.0.0.1": {"ip_sans": "11.0.0.1"},
        "a.example.com": {"path": "pki/issue/admin"},
    }.items():
        refused = await issue(kit, alloc, **{"common_name": "a.example.com", **arguments})
        assert (
            not refused.certificate
            and f"encamp vault grant -job web -name {name} p pki/issue/" in refused.refusal
        )
    for arguments in (
        {"common_name": ""},
        {"uri_sans": "spiffe://a"},
        {"ttl": "soon"},
        {"ip_sans": "b.example.com"},
    ):
        with pytest.raises(InvalidInput):
            await issue(kit, alloc, **{"common_name": "a.example.com", **arguments})
    assert not (
        await issue(kit, await runs(kit, Vault(), "without-policy"), common_name="a.example.com")
    ).certificate
    with pytest.raises(PermissionDenied):
        await issue(kit, await runs(kit, None, "plain"), common_name="a.example.com")


@pytest.mark.parametrize(
    ("granted", "yes", "no"),
    [
        (
            "*.a.io",
            ["b.a.io", "C.b.A.io", "*.a.io"],
            ["a.io", "ba.io", "b.a.io.x", "x y.a.io", "x@b.a.io", "b.a.io\n"],
        ),
        ("a.io", ["A.io"], ["b.a.io", "*.a.io"]),
        ("10.0.0.0/8", ["10.0.0.1"], ["10.0.0.1.a.io", "::1", "11.0.0.0"]),
        ("*.0.1", [], ["10.0.0.1"]),
        ("client one", ["client one"], ["client two"]),
    ],
)
def test_the_names_that_a_grant_covers(granted, yes, no):
    assert [name for name in (*yes, *no) if covers(granted, name)] == yes


@pytest.mark.parametrize(
    ("path", "names"),
    [
        ("", ()),
        ("kv/*/db", ()),
        ("kv/../a", ()),
        ("pki/issue/web", ()),
        ("kv/db", ("a",)),
        ("pki/issue/web", ("*",)),
    ],
)
async def test_grants_that_could_not_work_are_refused(kit, path, names):
    with pytest.raises(InvalidInput):
        await grant(kit, "p", path, names=names)


async def test_the_next_owner_of_a_namespace_inherits_no_grant_and_no_authority(kit):
    for namespace in ("team", "default"):
        await grant(kit, "p", "pki/issue/web", names=("a",), namespace=namespace)
    await kit.call(api.NAMESPACE_DELETE, api.NameWrite(name="team"))
    assert [
        each.namespace for each in (await kit.call(api.VAULT_GRANT_LIST, api.Query(namespace="*"))).grants
    ] == ["default"]
    with pytest.raises(NotFound):
        await grant(kit, "p", "pki/issue/web", names=("a",), namespace="team")
    assert [each.name for each in kit.server.context.state.table("authorities").values()] == [
        "vault/default/pki"
    ]


@pytest.mark.parametrize(
    ("call", "words"),
    [
        ('secret "transit/encrypt/a" "plaintext=b"', "writes to 'transit/encrypt/a'"),
        ('secret "database/creds/app"', "a password with a lease"),
        ('secret "kv/data/a?version=2"', "no earlier versions"),
        ('pkiCert "pki/issue/a" "common_name=a" "other_sans=b"', "and not 'other_sans'"),
    ],
)
async def test_what_only_a_real_vault_does_is_refused_with_its_line(kit, real, call, words):
    job = job_with(Vault(), f"one\n{{{{ with {call} }}}}{{{{ end }}}}")
    with pytest.raises(InvalidInput, match=f'line 2 of the template "secrets/a": .*{words}'):
        await kit.run(job)
    assert (await real.run(job)).warnings == ()


async def test_run_prints_the_commands_that_a_task_will_wait_for(kit):
    text = """{{ secret "kv/data/team/web/creds/a" }} {{ secret "nomad/data/b" }} {{ env "VAULT_TOKEN" }}
    {{ secret "pki/issue/web" "common_name=*.a.io" (printf "ip_sans=%s" (env "NOMAD_IP_http")) }}"""
    job = replace(job_with(Vault(role="r"), text), namespace="team")
    assert [each.rpartition(": ")[2] for each in (await kit.run(job)).warnings] == [
        "encamp var put -namespace team kv/team/web/creds/a KEY=VALUE",
        "encamp var put -namespace team -job web vault-nomad/b KEY=VALUE",
        "that needs a real Vault, which the `vault` block of the agents names; see `encamp help vault`",
        "encamp vault grant -namespace team -job web -name '*.a.io' -name NAME r pki/issue/web",
    ]
    for path in ("kv/team/web/creds/a", "vault-nomad/b"):
        await kit.call(
            api.VARIABLE_PUT, api.VariablePutRequest(path=path, items={"k": "v"}, namespace="team")
        )
    await grant(kit, "r", "nomad", namespace="team")
    await grant(kit, "r", "pki/issue/web", namespace="team", names=("*.a.io",))
    assert len((await kit.run(job)).warnings) == 1


async def test_with_a_real_vault_tasks_run_only_where_it_was_reached_and_read_no_secret_from_variables(real):
    job = job_with(Vault())
    assert (await real.run_and_settle(job)).failed_tg_allocs
    real.own = await real.node("n2", attributes=ATTRIBUTES | {"vault.version": "2.0.1+ent"})
    (alloc,) = await real.until("the allocation", lambda: real.live("web"))
    assert alloc.node_id == real.own.id
    assert await readable(real, alloc, "kv/default/web") == []
    stored = real.server.context.state.job("default", "web")
    assert (await real.run(stored)).version == (await real.run(job)).version == 0
    with pytest.raises(InvalidInput, match="the servers know no Vault 'other', only 'default'"):
        await real.run(job_with(Vault(cluster="other")))


async def test_the_identity_for_the_login_expires_and_has_the_claims_of_the_block(real):
    real.own = await real.node("n2", attributes=ATTRIBUTES | {"vault.version": "2.0.1"})

    async def claims(alloc, **facts):
        request = api.TokensRequest(
            node_id=real.own.id, secret_id=real.own.secret_id, alloc_id=alloc.id, task="t", **facts
        )
        tokens = (await real.call(api.NODE_TOKENS, request)).tokens
        return {
            name: json.loads(base64.urlsafe_b64decode(each.split(".")[1] + "=="))
            for name, each in tokens.items()
        }

    alloc = await runs(real, Vault(role="r", namespace="n"))
    assert await claims(alloc) == {}
    said = (await claims(alloc, for_vault=True))["vault_default"]
    assert [said[each] for each in ("aud", "vault_role", "vault_namespace", "where", "sub")] == [
        "vault.io", "r", "n", "default:default", "global:default:web:g:t:vault_default",
    ]  # fmt: skip
    assert said["exp"] - said["iat"] == 3600
    own = await runs(real, Vault(), "own", identities=(Identity(name="vault_default", aud=("mine",)),))
    said = (await claims(own, for_vault=True))["vault_default"]
    assert said["aud"] == "mine" and "vault_role" not in said

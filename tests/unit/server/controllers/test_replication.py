"""A region copies what the authoritative one has, and goes on without it."""

import asyncio

import pytest

from daemon.api import catalog as api
from daemon.config.settings import AclSettings
from daemon.model.errors import Conflict, PermissionDenied, Unavailable
from daemon.model.scopes import Namespace
from daemon.server.controllers.replication import WAIT_S
from daemon.state.commands import NamespaceDelete, NamespaceUpsert
from tests.support.aclkit import add_node, ask, everything_in, new_token, populate, put_policy, token_for
from tests.support.clusterkit import Network, until
from tests.support.serverkit import make_job
from tests.unit.server.test_backups import restore, save


@pytest.fixture
async def network():
    network = Network()
    yield network
    await network.close()


async def regions(network, first="home", second="home"):
    hosts = [
        await network.in_region(name, name, acl=AclSettings(enabled=True), authoritative_region=authoritative)
        for name, authoritative in (("home", first), ("west", second))
    ]
    await until("two leaders", lambda: all(host.leads and host.log.state.feature_level > 1 for host in hosts))
    # the first attempt to copy came before the regions knew each other
    await asyncio.sleep(WAIT_S)
    return hosts


async def test_global_tokens_work_everywhere_at_once_and_local_ones_at_home(network):
    home, west = await regions(network)
    await populate(home, await add_node(home), "shop")
    everywhere = await token_for(west, "shop", everything_in("shop"), global_=True)
    local = await new_token(west, "shop")
    for host in (west, home):
        await ask(host, api.JOB_LIST, everywhere, namespace="shop")
    assert (await ask(west, api.TOKEN_SELF, everywhere)).token.secret_id == everywhere.secret_id
    await ask(home, api.JOB_LIST, local, namespace="shop", region="west")
    with pytest.raises(PermissionDenied, match="not found in region 'home'"):
        await ask(home, api.JOB_LIST, local, namespace="shop")
    await west.call(api.TOKEN_DELETE, api.IdWrite(id=everywhere.accessor_id))
    await until("the deletion", lambda: len(west.log.state.acl.tokens) == 1, 1)
    assert not len(home.log.state.acl.tokens)
    index = west.log.state.table_index("policies")
    await west.restart()
    network.join(west)
    await asyncio.sleep(2 * WAIT_S)
    assert west.log.state.table_index("policies") == index, "what is the same is not written again"


async def test_local_work_goes_on_while_the_authoritative_region_is_away(network):
    home, west = await regions(network)
    await populate(home, await add_node(home), "shop")
    token = await token_for(home, "shop", everything_in("shop"), global_=True)
    await until("the copy", lambda: len(west.log.state.acl.tokens))
    home.is_cut = True
    await asyncio.sleep(WAIT_S + 1)
    await ask(west, api.JOB_REGISTER, token, namespace="shop", job=make_job())
    await ask(west, api.JOB_LIST, await new_token(west, "shop"), namespace="shop")
    with pytest.raises(
        Unavailable, match="written in the authoritative region; region 'home' does not respond"
    ):
        await put_policy(west, "new", everything_in("x"))
    await put_policy(home, "shop", 'node { policy = "read" }')
    home.is_cut = False
    await until("the change", lambda: "node" in west.log.state.acl.policies.get("shop").rules)


async def test_a_namespace_stays_where_it_is_in_use(network, caplog):
    home, west = await regions(network)
    await home.server.propose(NamespaceUpsert(time_ns=1, namespace=Namespace(name="shop")))
    await until("the copy", lambda: west.log.state.scopes.namespace("shop"))
    await west.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job(namespace="shop")))
    await home.server.propose(NamespaceDelete(time_ns=1, name="shop"))
    await put_policy(home, "later", everything_in("x"))
    await until("what came later", lambda: west.log.state.acl.policies.get("later"))
    await asyncio.sleep(3 * WAIT_S)
    assert west.log.state.scopes.namespace("shop") and caplog.text.count("differs from region home") == 1
    await west.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web", namespace="shop", purge=True))
    await until("the deletion", lambda: not west.log.state.scopes.namespace("shop"), WAIT_S + 1)


async def test_without_the_setting_each_region_has_its_own(network):
    home, west = await regions(network, "", "")
    await put_policy(west, "theirs", everything_in("x"))
    await asyncio.sleep(WAIT_S)
    assert (len(home.log.state.acl.policies), len(west.log.state.acl.policies)) == (0, 1)


async def test_regions_that_name_each_other_do_not_pass_a_write_back_and_forth(network):
    home, _ = await regions(network, "west", "home")
    with pytest.raises(Conflict, match="disagree about authoritative_region"):
        await put_policy(home, "p", everything_in("x"))


@pytest.mark.parametrize("remedy", ["restore", "consent"])
@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.sampled
async def test_an_authoritative_region_that_was_founded_again_deletes_nothing(
    network, caplog, remedy, restarts
):
    caplog.set_level("INFO")
    home, west = await regions(network)
    await home.server.propose(NamespaceUpsert(time_ns=1, namespace=Namespace(name="shop")))
    await until("the copy", lambda: west.log.state.scopes.namespace("shop"))
    backup = await save(home)
    await home.server.close()
    home = await network.in_region("home", "home", acl=home.config.acl, authoritative_region="home")
    if restarts:
        await west.restart()
        network.join(west)
    await asyncio.sleep(4 * WAIT_S)
    assert west.log.state.scopes.namespace("shop") and "region accept-authority -region west" in caplog.text
    if remedy == "restore":
        await restore(home, backup)
    else:
        await west.call(api.REGION_ACCEPT, api.Write())
    await put_policy(home, "later", everything_in("x"))
    await until("what came later", lambda: west.log.state.acl.policies.get("later"), 2 * WAIT_S)
    assert bool(west.log.state.scopes.namespace("shop")) == (remedy == "restore")
    assert ("deleted from namespaces, as in the authoritative region: shop" in caplog.text) == (
        remedy == "consent"
    )

"""Tokens in a cluster: an administrator grants and revokes them, while their owners use them at any server."""

import asyncio
import math
import uuid
from dataclasses import dataclass

from daemon.api import catalog as api
from daemon.config.settings import AclSettings
from daemon.model.errors import EncampError, NotFound, PermissionDenied
from daemon.model.security.acl import Policy, Token
from daemon.rpc.write_ids import WriteIds
from tests.sim.rpc import sim_client

_ANSWERED, _REFUSED = "a valid token was answered", "a revoked token was refused"
_READ_JOBS, _READ_NODES = 'namespace "default" { policy = "read" }', 'node { policy = "read" }'


def tokens(cluster):
    """Every few seconds a token is created, and later deleted or left without its right."""
    for server in cluster.servers:
        server.acl = AclSettings(enabled=True)
    people = People(cluster.world, cluster.users.servers, cluster.plan.virtual_s)
    cluster.world.at(4.0, cluster.world.machine("people").boot, people.main)
    return (_ANSWERED, _REFUSED)


@dataclass
class Grant:
    """A token, and when its revocation was first sent and when it was acknowledged."""

    token: Token
    revoking_s: float = math.inf
    revoked_s: float = math.inf


class People:
    def __init__(self, world, servers, until_s):
        self.world = world
        self.servers = servers
        self.until_s = until_s
        self.random = world.stream("tokens")
        self.grants = []

    async def main(self):
        async with asyncio.TaskGroup() as group:
            group.create_task(self._administer())
            for server in self.servers:
                group.create_task(self._use(server))

    async def _administer(self):
        client = sim_client(self.servers)
        await client.start()

        async def insist(operation, request):
            while True:
                try:
                    return await client.call(operation, request, timeout_s=4.0)
                except NotFound:
                    return None  # an earlier attempt has deleted it
                except EncampError:
                    await asyncio.sleep(0.5)

        def policy(name, rules):
            # with an id, so that a late copy of a grant cannot undo the revocation
            return ids.sign(api.PolicyPutRequest(policy=Policy(name=name, rules=rules)))

        ids = WriteIds("administrator")
        while self.world.loop.time() < self.until_s:
            name = str(uuid.UUID(int=self.random.getrandbits(128)))
            await insist(api.POLICY_PUT, policy(name, _READ_JOBS))
            created = await insist(api.TOKEN_PUT, api.TokenPutRequest(acl_token=Token(policies=(name,))))
            grant = Grant(created.token)
            self.grants.append(grant)
            await asyncio.sleep(self.random.uniform(0.5, 3.0))
            grant.revoking_s = self.world.loop.time()
            if len(self.grants) % 2:
                await insist(api.POLICY_PUT, policy(name, _READ_NODES))
            else:
                await insist(api.TOKEN_DELETE, ids.sign(api.IdWrite(id=grant.token.accessor_id)))
            grant.revoked_s = self.world.loop.time()
        await client.close()

    async def _use(self, server):
        """A token works from the moment when it is created, and never after its revocation is acknowledged."""
        world, client = self.world, sim_client(server)
        await client.start()
        while world.loop.time() < self.until_s:
            await asyncio.sleep(self.random.uniform(0.1, 0.8))
            if not self.grants:
                continue
            grant, began_s = self.random.choice(self.grants[-2:]), world.loop.time()
            try:
                await client.call(
                    api.JOB_LIST, api.JobListRequest(token=grant.token.secret_id), timeout_s=4.0
                )
            except PermissionDenied as error:
                if world.loop.time() < grant.revoking_s:
                    world.violated(f"a valid token was refused: {error}")
                world.saw(_REFUSED)
            except EncampError as error:
                world.note("people", error)
            else:
                if began_s > grant.revoked_s:
                    world.violated(f"a token that was revoked at {grant.revoked_s:.1f} s was answered")
                world.saw(_ANSWERED)
        await client.close()

"""The agent's keys: those from its key file, and its own key, which it makes once and keeps in data_dir.

Theory: a server proves the identity that all servers share. A node proves a key of its own. It enrols this key with the
join key on every connection, which costs nothing when the server knows the key already. Secrets stay in this process:
they never appear in a configuration, a log or an argument.
"""

import secrets
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from daemon.api import catalog as api
from daemon.config.settings import AgentConfig
from daemon.model.errors import EncampError, InvalidInput, PermissionDenied
from daemon.model.node import removal_message
from daemon.rpc.address import Address
from daemon.rpc.client import Client
from daemon.rpc.keys import KEY_BYTES, Keys, Kind, join_proof, key_text, read_keys, write_private
from daemon.rpc.peer import Peer
from daemon.rpc.transport.curve import Credentials, operator_credentials, public_key
lazy from daemon.node.identity import Identity
lazy from daemon.rpc.cluster_key import derive
lazy from daemon.server.variables.sealing import WrappingKeys

if TYPE_CHECKING:
    from daemon.rpc.cluster_key import ClusterSecrets

#: file in data_dir with the agent's own key.
OWN_KEY = "agent.key"
#: file in the data_dir of a server without a key file: it opens the keys of variables.
VARIABLES_KEY = "variables.key"
ENROL_S = 10.0


class AgentKeys(msgspec.Struct, frozen=True, kw_only=True):
    """The keys that this agent can prove. All None: it communicates on this machine only, without encryption."""

    credentials: Credentials | None = None
    #: servers only: what is derived from the cluster key.
    cluster: ClusterSecrets | None = None
    #: nodes only: the join keys, with which the node enrols its own key.
    joins: tuple[bytes, ...] = ()
    #: nodes that relay commands only: the credentials for these commands.
    operator: Credentials | None = None


def load_keys(config: AgentConfig, data_dir: Path) -> AgentKeys:
    """Read the key file that the configuration names; make the agent's own key if it has none. Blocking.

    Raises: InvalidInput naming the file and what it lacks; OSError.
    """
    if not config.key_file:
        return AgentKeys()
    path = Path(config.key_file)
    try:
        keys = read_keys(path)
    except OSError as error:
        raise InvalidInput(
            f"key_file {path} cannot be read: {error.strerror}; `encamp operator keygen` creates key files"
        ) from error
    if config.server.enabled:
        if not keys.cluster:
            raise InvalidInput(
                f"key_file {path} lacks the cluster key, which a server needs: use cluster.key"
            )
        cluster = derive(keys.cluster)
        return AgentKeys(credentials=cluster.credentials, cluster=cluster)
    if keys.cluster:
        raise InvalidInput(
            f"key_file {path} holds the cluster key, which is for servers only: use node.key here"
        )
    # a join token has enrolled the own key of a node without a join key
    if keys.server and not (keys.join or keys.operator or (data_dir / OWN_KEY).exists()):
        raise InvalidInput(
            f"{data_dir / OWN_KEY} is missing, and {path} has no join key to enrol another: run `encamp cluster "
            f"join` with a new token"
        )
    if not keys.server or not (keys.join or (data_dir / OWN_KEY).exists()):
        raise InvalidInput(
            f"key_file {path} lacks the server key or the join key, which a node needs: use node.key"
        )
    return AgentKeys(
        credentials=_own(data_dir / OWN_KEY, keys),
        joins=keys.join,
        operator=operator_credentials(str(path)) if keys.operator else None,
    )


def wrapping_keys(keys: AgentKeys, data_dir: Path) -> WrappingKeys:
    """The keys with which this server encrypts the keys of variables. Blocking.

    They follow from the cluster key. A server without a key file makes itself one, in a file that backups do not have.
    """
    path = data_dir / VARIABLES_KEY
    if keys.cluster is None and not path.exists():
        write_private(path, key_text(Kind.AGENT, secrets.token_bytes(KEY_BYTES)) + "\n")
    own = read_keys(path).agent if path.exists() else ()
    return WrappingKeys(own) if keys.cluster is None else WrappingKeys(keys.cluster.wrapping, own)


def _own(path: Path, keys: Keys) -> Credentials:
    """The agent's own key pair; made if it does not exist yet."""
    if not path.exists():
        write_private(path, key_text(Kind.AGENT, secrets.token_bytes(KEY_BYTES)) + "\n")
    found = read_keys(path).agent
    if not found:
        raise InvalidInput(
            f"{path} does not contain an agent key; delete the file, and the agent generates a new key"
        )
    return Credentials(
        secret=found[0], public=public_key(found[0]), servers=tuple(key.hex() for key in keys.server)
    )


def enroller(
    get_keys: Callable[[], AgentKeys], node_id: str, name: str
) -> Callable[[Peer], Awaitable[None]] | None:
    """Make the first call on a new connection: it tells the server this agent's key, and proves the right to join."""
    credentials = get_keys().credentials
    if credentials is None:
        return None
    public = credentials.public

    async def enrol(peer: Peer) -> None:
        proofs = tuple(join_proof(join, public, node_id) for join in get_keys().joins)
        request = api.KeyEnrolRequest(key=public, node_id=node_id, name=name, proofs=proofs)
        await peer.call(api.KEY_ENROL, request, timeout_s=ENROL_S)

    return enrol


async def removal_error(keys: AgentKeys, identity: Identity, server: Address) -> PermissionDenied | None:
    """Ask a server that refuses this node's key whether the node was removed. None: no, or no answer."""
    if keys.credentials is None:
        return None
    # a revoked key cannot connect at all
    secret = secrets.token_bytes(KEY_BYTES)
    credentials = Credentials(secret=secret, public=public_key(secret), servers=keys.credentials.servers)
    request = api.WasRemovedRequest(
        key=credentials.public, node_id=identity.node_id, node_secret=identity.secret_id
    )
    client = Client(server, credentials=credentials)
    try:
        await client.start()
        response = await client.call(api.NODE_WAS_REMOVED, request)
    except EncampError:
        return None
    finally:
        await client.close()
    if not response.was_removed:
        return None
    return PermissionDenied(removal_message(identity.node_id), is_removed=True)

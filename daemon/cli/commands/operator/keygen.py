"""`encamp operator keygen`: makes the cluster key, and derives the keys of nodes and operators. Needs no agent."""

from pathlib import Path

import click

from daemon.cli.framework import command, current_console, json_option, option
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.scopes import BUILT_IN_POOLS, POOL_NAME
from daemon.rpc.keys import Kind, key_text, read_keys, write_private
lazy from daemon.rpc.cluster_key import derive, new_cluster_key, pool_joins

CLUSTER, NODE, OPERATOR = "cluster.key", "node.key", "operator.key"
_FOR = {
    CLUSTER: "for servers, and for nobody else",
    NODE: "for nodes",
    OPERATOR: "for people and programs that run commands from elsewhere",
}


@command(
    "keygen",
    example="encamp operator keygen keys\nencamp operator keygen -from keys/cluster.key -add next-keys\n"
    "encamp operator keygen -from keys/cluster.key -node-pool gpu keys",
)
@click.argument("directory", metavar="[DIR]", default=".", type=click.Path(path_type=Path))
@option("-from", "source", metavar="FILE", help="Use the cluster keys in this file instead of a new one.")
@option("-add", is_flag=True, help="With -from: add a new cluster key after them, to rotate the keys.")
@option(
    "-node-pool",
    "pool",
    metavar="POOL",
    help="With -from: write only node-POOL.key, which lets nodes join only this pool.",
)
@json_option
@click.pass_context
def keygen(
    ctx: click.Context, directory: Path, source: str | None, add: bool, pool: str | None, as_json: bool
) -> None:
    """Create the keys with which the agents of a cluster authenticate each other.

    Writes cluster.key, node.key and operator.key to DIR (by default the current directory). Only you can read them.
    Existing files are never overwritten. With -json, it prints the contents and writes no files.
    """
    console = current_console()
    if add and not source:
        raise click.UsageError("-add needs -from FILE: the cluster key that is in use", ctx=ctx)
    if pool is not None and (add or not source):
        raise click.UsageError(
            "-node-pool needs -from FILE, the cluster key, and cannot be used with -add", ctx=ctx
        )
    texts = key_files(Path(source) if source else None, add=add, pool=pool)
    if as_json:
        console.json(texts, indent=0)
        return
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    taken = [str(directory / name) for name in texts if (directory / name).exists()]
    if taken:
        raise Conflict(
            f"{', '.join(taken)} already exists, and keys are never overwritten: choose another directory"
        )
    for name, text in texts.items():
        write_private(directory / name, text)
        console.line(f"{directory / name}  {_FOR.get(name) or f'for the nodes of pool {pool}'}")


def key_files(source: Path | None, *, add: bool, pool: str | None = None) -> dict[str, str]:
    """Name -> text of the key files, one key a line. `pool`: only the file for the nodes of this pool.

    Raises: InvalidInput when `source` holds no cluster key; OSError.
    """
    cluster = read_keys(source).cluster if source is not None else ()
    if source is not None and not cluster:
        raise InvalidInput(f"{source} holds no cluster key; give the servers' cluster.key")
    if source is None or add:
        cluster = (*cluster, new_cluster_key())
    made = derive(cluster)
    servers = [(Kind.SERVER, bytes.fromhex(key)) for key in made.credentials.servers]
    files = {
        CLUSTER: [(Kind.CLUSTER, key) for key in cluster],
        NODE: [*servers, *((Kind.JOIN, key) for key in made.joins)],
        OPERATOR: [*servers, *((Kind.OPERATOR, key) for key in made.operators.values())],
    }
    if pool is not None:
        if pool in BUILT_IN_POOLS or not POOL_NAME.fullmatch(pool):
            raise InvalidInput(f"{pool!r} cannot have a join key: name a pool of `encamp node pool apply`")
        files = {f"node-{pool}.key": [*servers, *((Kind.JOIN, key) for key in pool_joins(made, pool))]}
    return {name: "".join(f"{key_text(*key)}\n" for key in keys) for name, keys in files.items()}

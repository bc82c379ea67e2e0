"""Storage servers on the cluster's own machines are no backup targets, unless that is said."""

from pathlib import Path

from msgspec.structs import replace

from daemon.model.storage.backup import BackupTarget
from daemon.server.config import ServerConfig
from daemon.server.controllers.volumes.target_locality import unmeant_locality
from tests.support.serverkit import Kit

#: repository -> the machine with which it would be lost.
MACHINES = {
    "rest:https://me@127.0.0.7/backups": "leader",
    "rest:http://0.0.0.0:8000": "leader",
    "sftp://me@[::1]:2222//backups": "leader",
    "sftp:me@198.51.100.71:/backups@home": "worker",
    "sftp:198.51.100.71:backups": "worker",
    "s3:198.51.100.71:9000/bucket": "worker",
    "s3:https://[2001:DB8:0::7]/bucket": "worker",
    "s3:http://203.0.113.7/bucket": "worker",
    "s3:https://198.51.100.72/localhost": "",
    "sftp:localhost@198.51.100.72:/backups": "",
    "b2:localhost:backups": "",
}


async def test_a_storage_server_on_a_machine_of_the_cluster_needs_local():
    kit = await Kit(ServerConfig(data_dir=None)).start()
    try:
        addresses = {
            "unique.network.ip-address": "198.51.100.71",
            "unique.network.public-addresses": "2001:db8::7,203.0.113.7",
        }
        await kit.node("worker", attributes=addresses)
        config, state = ServerConfig(name="leader", data_dir=Path("unused")), kit.server.context.state
        for repository, machine in MACHINES.items():
            target = BackupTarget(name="t", repository=repository)
            why = await unmeant_locality(target, config, state)
            assert f"own machine {machine}," in why if machine else not why, repository
            assert not await unmeant_locality(replace(target, local=True), config, state)
    finally:
        await kit.close()

"""What a node agent needs from its machine: the state directory, the allocations' disk, the drivers' thread.

Theory: the agent accesses disks and threads only through this class. So the simulation can replace it with a machine in
memory that crashes. All methods block, except `driver_host`.
"""

from pathlib import Path

from daemon.model.errors import Unavailable
from daemon.node.clock import NodeClock
from daemon.node.config import NodeConfig
from daemon.node.disk.allocdisk import AllocDisk
from daemon.node.disk.prepare import make_root
from daemon.node.disk.probe import DiskProbe
from daemon.node.drivers.host import DriverHost
from daemon.node.drivers.starts import StartMarks
from daemon.node.identity import DirectoryLock, Identity, boot_id, load_identity, rebooted
from daemon.node.logs.archive import LogArchive
from daemon.node.network.kinds import AllNetworks
from daemon.node.services.prober import Prober
from daemon.node.store import NodeStore
from daemon.node.system_state import system_state
from daemon.node.usage.file import UsageFile
from daemon.node.volumes.plugins import VolumePlugins
from plugins.alloc_user import DYNAMIC_UIDS
from plugins.private import private_directory, replace_private_file
lazy from daemon.node.csi.host import CSIHost


class Machine:
    """The real machine. Create one for each run of an agent; the run begins with `open` and ends with `close`."""

    def __init__(self, config: NodeConfig) -> None:
        self._config = config
        self._lock = DirectoryLock(config.state_path)
        self.store = NodeStore(config.state_path / "state.db")
        usage_mb = config.client.usage_history_mb
        self.usage = UsageFile(config.state_path / "usage.db", usage_mb) if usage_mb else None
        self.disk = AllocDisk(
            config.alloc_path,
            config.plugin_config.get("exec", {}).get("dynamic_uids", DYNAMIC_UIDS),
            config.state_path,
        )
        self.log_archive = LogArchive(config.alloc_path, config.client.log_archive_mb << 20)
        self.volume_probe = DiskProbe(config.state_path / "mounts.json")
        self.volumes = VolumePlugins(config, self.volume_probe)
        self.networks = AllNetworks(config)
        self.clock = NodeClock()
        self.prober = Prober()
        #: the machine was rebooted since an agent last opened it.
        self.rebooted = False

    def open(self) -> Identity:
        """Create the directories, take the lock, and open the local state. Returns the node's identity.

        Raises: Unavailable when the state directory is in use or damaged; OSError.
        """
        state = self._config.state_path
        private_directory(state)
        self._lock.take()
        if (refused := state / "refused").exists():
            raise Unavailable(refused.read_text())
        identity = load_identity(state)
        self.rebooted = rebooted(state)
        self.clock.keep(state / "clock", boot_id())
        make_root(self._config.alloc_path, self._config.data_dir)
        self.store.open()
        return identity

    def refuse(self, why: str) -> None:
        """Prevent that an agent opens this directory again: its identity belongs to another machine."""
        replace_private_file(self._config.state_path / "refused", why.encode(), sync=True)

    def is_shutting_down(self) -> bool:
        """True when systemd is shutting the machine down, which ends all tasks."""
        return system_state() == "stopping"

    def driver_host(self) -> DriverHost:
        """The thread on which the drivers run."""
        return DriverHost()

    def csi_host(self) -> CSIHost:
        """The directories and sockets of CSI plugins."""
        return CSIHost(self._config.data_dir)

    def start_marks(self) -> StartMarks:
        """The marks of task starts that were in progress when an earlier agent ended."""
        return StartMarks(self._config.state_path / "starts")

    def driver_dir(self, name: str) -> Path:
        """The driver's own directory. It is created if it is missing."""
        directory = self._config.data_dir / "drivers"
        private_directory(directory)
        private_directory(directory / name)
        return directory / name

    def close(self) -> None:
        """Write what is still queued, end the checks, and release the lock. Idempotent, also after an `open` that
        failed."""
        self.prober.close()
        self.networks.close()
        self.store.close()
        self._lock.release()

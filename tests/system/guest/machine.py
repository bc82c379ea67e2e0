"""A virtual machine under QEMU, without KVM and without a network, that runs shell scripts for the tests."""

import socket
import subprocess
from base64 import b64decode, b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

#: seconds on the host's clock; emulation on a busy host is slow.
LIMIT_S = 1500


class Guest:
    """One machine. Its disk survives a reboot; `console.log` next to it has the kernel's and systemd's messages."""

    def __init__(self, kernel: Path, disk: Path) -> None:
        self._kernel = kernel
        self._disk = disk
        self._process = None

    def boot(self) -> None:
        """Start the machine, and wait until systemd has started all units."""
        self._socket, theirs = socket.socketpair()
        with theirs:
            self._process = subprocess.Popen(self._command(theirs.fileno()), pass_fds=[theirs.fileno()])
        self._socket.settimeout(LIMIT_S)
        self._lines = self._socket.makefile("rb")
        assert self._receive() == "ready"
        self.run("systemctl is-system-running --wait", check=False)

    def _command(self, port: int) -> list[str]:
        return [
            *(
                "qemu-system-x86_64",
                "-nodefaults",
                "-display",
                "none",
                "-nic",
                "none",
                "-no-reboot",
                "-m",
                "3G",
            ),
            # the clock counts instructions, so that a slow host breaks no time limit in the guest
            *("-accel", "tcg", "-icount", "shift=0"),
            # numpy needs x86-64-v2
            *("-cpu", "qemu64,+ssse3,+sse4.1,+sse4.2,+popcnt"),
            # the cloud kernel has NVMe and ext4 built in, so it needs no initrd
            *(
                "-kernel",
                str(self._kernel),
                "-append",
                "root=/dev/nvme0n1 rw console=ttyS0 panic=-1 mitigations=off",
            ),
            *("-drive", f"file={self._disk},format=raw,if=none,id=disk,cache=unsafe"),
            *("-device", "nvme,drive=disk,serial=disk", "-device", "virtio-rng-pci"),
            *("-chardev", f"file,id=console,append=on,path={self._disk.with_name('console.log')}"),
            *("-serial", "chardev:console", "-chardev", f"socket,id=port,fd={port}"),
            *("-device", "virtio-serial-pci", "-device", "virtserialport,chardev=port,name=scripts"),
        ]

    def _receive(self):
        line = self._lines.readline()
        assert line, f"the guest has stopped; see {self._disk.with_name('console.log')}"
        return line.decode().rstrip("\n")

    def _send(self, script: str) -> None:
        self._socket.sendall(b64encode(script.encode()) + b"\n")

    def run(self, script: str, *, check: bool = True) -> str:
        """Run a script with `bash -e` as root, and return its output."""
        self._send(script)
        code, encoded = self._receive().split(" ")
        status, output = int(code), b64decode(encoded).decode(errors="replace")
        assert not (check and status), f"status {status} from:\n{script}\n{output}\n{self.journal()}"
        return output.strip()

    def wait(self, condition: str, limit_s: int = 180) -> None:
        """Wait until a shell command succeeds. The limit is on the guest's clock."""
        self.run(f"until {condition}; do [ $SECONDS -lt {limit_s} ]; sleep 1; done")

    def write(self, path: str, text: str) -> None:
        """Write a file."""
        self.run(f"mkdir -p $(dirname {path}); cat > {path} <<'END_OF_FILE'\n{text}\nEND_OF_FILE")

    def journal(self) -> str:
        """The end of the journal, to explain a failure."""
        return self.run("journalctl --no-pager -n 80", check=False)

    def reboot(self) -> None:
        """Reboot as an operator would."""
        self._send("systemctl reboot")
        self._process.wait(LIMIT_S)
        self.close()
        self.boot()

    def close(self) -> None:
        """Turn the power off. Idempotent."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._lines.close()
            self._socket.close()


@contextmanager
def running(cache: Path, disk: Path) -> Iterator[Guest]:
    """Boot from a disk, and delete it afterwards."""
    machine = Guest(max((cache / "tree/boot").glob("vmlinuz-*")), disk)
    try:
        machine.boot()
        yield machine
    finally:
        machine.close()
        disk.unlink()

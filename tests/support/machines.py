"""Machines of a network, each in a network namespace of its own: what is said between them goes over real links.

Links can be cut, one way or both, lose packets, and be narrow. Who receives drops the packet, so that who sends learns
nothing of it, as with a pulled cable. Delay is no part of this: the kernel of the test machines has no netem.
"""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


def _run(*words: str) -> None:
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{' '.join(words)}: {done.stderr}"


class Network:
    """Machines with these addresses on one switch. Made by `network`, which also removes it."""

    def __init__(self, *addresses: str) -> None:
        tag = f"encamp{os.getpid()}"
        self._switch = f"{tag}-switch"
        self._names = {address: f"{tag}-{number}" for number, address in enumerate(addresses)}
        self._is_shaped = False

    def at(self, address: str) -> tuple[str, ...]:
        """The words that make a command run on that machine; only its network is another one than ours."""
        return _at(self._names[address])

    def build(self) -> None:
        """Make all machines, and plug them in. What runs that were killed have left behind is removed first."""
        for left in Path("/run/netns").glob("encamp*-*"):
            if not Path("/proc", left.name.partition("-")[0].removeprefix("encamp")).exists():
                _run("ip", "netns", "delete", left.name)
        _run("ip", "netns", "add", self._switch)
        _run("ip", "-n", self._switch, "link", "add", "switch", "type", "bridge")
        _run("ip", "-n", self._switch, "link", "set", "switch", "up")
        for address, name in self._names.items():
            port = self._port(address)
            inside = ("ip", "-n", name)
            _run("ip", "netns", "add", name)
            _run(*inside, "link", "set", "lo", "up")
            _run(*inside, "link", "add", "eth0", "type", "veth", "peer", "name", port, "netns", self._switch)
            _run("ip", "-n", self._switch, "link", "set", port, "master", "switch", "up")
            _run(*inside, "address", "add", f"{address}/24", "dev", "eth0")
            _run(*inside, "link", "set", "eth0", "up")
            _run(*inside, "route", "add", "default", "dev", "eth0")

    def remove(self) -> None:
        """Pull everything down, also what was made half-way. Processes on the machines go on without a network."""
        for name in (*self._names.values(), self._switch):
            subprocess.run(["ip", "netns", "delete", name], capture_output=True, check=False)

    def move(self, address: str, other: str) -> None:
        """Give a machine another address."""
        name = self._names.pop(address)
        for change, each in (("delete", address), ("add", other)):
            _run("ip", "-n", name, "address", change, f"{each}/24", "dev", "eth0")
        _run("ip", "-n", name, "route", "replace", "default", "dev", "eth0")
        self._names[other] = name

    # ---- damage ----

    def cut_one_way(self, sender: str, receiver: str) -> None:
        """Nothing that `sender` says gets to `receiver`; the other way is open."""
        self._drop(receiver, "-s", sender)

    def cut(self, one: str, *others: str) -> None:
        """Nothing passes between one machine and these others (none given: all), either way."""
        for other in others or [address for address in self._names if address != one]:
            self.cut_one_way(one, other)
            self.cut_one_way(other, one)

    def block(self, address: str, protocol: str, port: int) -> None:
        """Nothing of this protocol gets to that port of a machine."""
        self._drop(address, "-p", protocol, "--dport", str(port))

    def lose(self, address: str, share: float) -> None:
        """This share of what goes to and from a machine is lost, at random."""
        chance = ("-m", "statistic", "--mode", "random", "--probability", str(share))
        self._drop(address, "!", "-i", "lo", *chance)
        for other in self._names:
            if other != address:
                self._drop(other, "-s", address, *chance)

    def narrow(self, address: str, kbit: int) -> None:
        """No more than this passes to a machine in a second, and as much from it."""
        self._is_shaped = True
        shape = (
            "root",
            "tbf",
            "rate",
            f"{kbit}kbit",
            "burst",
            f"{max(16, kbit // 2000)}kb",
            "latency",
            "400ms",
        )
        _run(*self.at(address), "tc", "qdisc", "replace", "dev", "eth0", *shape)
        _run(*_at(self._switch), "tc", "qdisc", "replace", "dev", self._port(address), *shape)

    def heal(self) -> None:
        """All links are whole again."""
        for address in self._names:
            _run(*self.at(address), "iptables", "-w", "-F", "INPUT")
            if self._is_shaped:
                for where, device in ((self.at(address), "eth0"), (_at(self._switch), self._port(address))):
                    # there is nothing to remove where nothing was set
                    subprocess.run(
                        [*where, "tc", "qdisc", "del", "dev", device, "root"],
                        capture_output=True,
                        check=False,
                    )
        self._is_shaped = False

    def _drop(self, receiver: str, *what: str) -> None:
        _run(*self.at(receiver), "iptables", "-w", "-A", "INPUT", *what, "-j", "DROP")

    def _port(self, address: str) -> str:
        return f"port{list(self._names).index(address)}"


def _at(namespace: str) -> tuple[str, ...]:
    return ("nsenter", f"--net=/run/netns/{namespace}")


@contextmanager
def network(*addresses: str) -> Iterator[Network]:
    """Machines with these addresses on one switch, for a while."""
    made = Network(*addresses)
    try:
        made.build()
        yield made
    finally:
        made.remove()

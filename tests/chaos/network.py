"""What surrounds the machines: a private and a public network, a resolver, and a certificate authority."""

import json
import secrets
import subprocess
from collections.abc import Collection, Iterator
from contextlib import contextmanager

from tests.chaos.programs import retry, run
from tests.chaos.sandbox import WORK

#: the name of each network's bridge and of its interface in a machine, and its subnet.
SUBNETS = {"lan": "10.77.0", "wan": "198.51.100"}
#: our own address in the public network, where all outside services are.
OUTSIDE = f"{SUBNETS['wan']}.254"
RESOLVER = f"{SUBNETS['lan']}.254"
MACHINES = (1, 2, 3)
UI_HOST_NAME = "encamp.example.com"
HOST_NAMES = (
    "shop.example.com",
    "store.example.com",
    "www.example.com",
    "notes.example.com",
    "media.example.com",
    "ledger.example.com",
    "home.example.com",
    "guestbook.example.com",
    "staging.example.com",
    "tickets.example.com",
    "login.preview.example.com",
    UI_HOST_NAME,
)
ACME_DIRECTORY = f"https://{OUTSIDE}:14000/dir"
#: the certificate of that address and its key, and the root of those that the authority issues.
ACME_CERTIFICATE = WORK / "acme.pem"
ACME_KEY = WORK / "acme.key"
ACME_ROOT = WORK / "acme-root.pem"


def create() -> None:
    """All of it ends with the sandbox."""
    run("ip", "link", "set", "lo", "up")
    for number, (name, subnet) in enumerate(SUBNETS.items()):
        run("ip", "link", "add", name, "address", f"02:00:00:00:0{number}:fe", "up", "type", "bridge")
        run("ip", "address", "add", f"{subnet}.254/24", "dev", name)
    _start_resolver()
    _start_authority()


def _start_resolver() -> None:
    """Like a home router, it denies unknown names at once."""
    records = [
        f"--host-record={name},{SUBNETS['wan']}.{number}" for name in HOST_NAMES for number in MACHINES
    ]
    run(
        "dnsmasq", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/#/", "--local=//", *records
    )


def _start_authority() -> None:
    request = f"req -x509 -newkey rsa:2048 -nodes -subj /CN=acme -addext subjectAltName=IP:{OUTSIDE}"
    run("openssl", *request.split(), "-keyout", ACME_KEY, "-out", ACME_CERTIFICATE)
    settings = {
        "listenAddress": ":14000",
        "managementListenAddress": ":15000",
        "certificate": str(ACME_CERTIFICATE),
        "privateKey": str(ACME_KEY),
        "httpPort": 80,
        "tlsPort": 443,
    }
    (WORK / "pebble.json").write_text(json.dumps({"pebble": settings}))
    pebble = f"env PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 pebble -config pebble.json -dnsserver {RESOLVER}:53"
    subprocess.Popen(pebble.split(), cwd=WORK, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    root = f"https://{OUTSIDE}:15000/roots/0"
    ACME_ROOT.write_text(retry(lambda: run("curl", "-q", "-fsS", "--cacert", ACME_CERTIFICATE, root), 60))


def plug_in(machine: str, number: int, networks: Collection[str] = SUBNETS, gateway: str = OUTSIDE) -> None:
    """Create the network namespace of a machine, with a link to each of these networks."""
    run("ip", "netns", "add", machine)
    inside = ("ip", "-n", machine)
    run(*inside, "link", "set", "lo", "up")
    for index, (name, subnet) in enumerate(SUBNETS.items()):
        if name not in networks:
            continue
        port = f"{machine}-{name}"
        run("ip", "link", "add", port, "master", name, "up", "type", "veth", "peer", name, "netns", machine)
        run(*inside, "link", "set", name, "address", f"02:00:00:00:0{index}:0{number}", "up")
        run(*inside, "address", "add", f"{subnet}.{number}/24", "dev", name)
    run(*inside, "route", "add", "default", "via", gateway)
    if "lan" not in networks:
        run(*inside, "route", "add", "unreachable", f"{SUBNETS['lan']}.0/24")


def unplug(machine: str, networks: Collection[str] = SUBNETS) -> None:
    for name in networks:
        run("ip", "link", "delete", f"{machine}-{name}")
    run("ip", "netns", "delete", machine)


@contextmanager
def dropping(*matches: str) -> Iterator[None]:
    """The switches drop the packets between machines that match any of these nftables expressions."""
    rules = "".join(f"{match} drop;" for match in matches)
    table = f"table bridge faults_{secrets.token_hex(4)}"
    run("nft", f"{table} {{ chain links {{ type filter hook forward priority 0; {rules} }}; }}")
    try:
        yield
    finally:
        run("nft", f"delete {table}")

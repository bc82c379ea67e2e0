"""network: the private network, beside a tunnel that was set up by hand with the same WireGuard."""

from tests.meta.bench import everyday
from tests.meta.bench.everyday.private_network import PRIVATE_NETWORK


def run(scale):
    return everyday.run(scale, "--products", "encamp", "--work", *PRIVATE_NETWORK)

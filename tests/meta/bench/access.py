"""access: a developer's commands from a laptop with an invitation, beside OpenSSH between the same machines."""

from tests.meta.bench import everyday
from tests.meta.bench.everyday.access import ACCESS


def run(scale):
    return everyday.run(scale, "--products", "encamp", "--work", *ACCESS)

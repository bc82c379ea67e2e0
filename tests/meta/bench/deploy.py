"""deploy: one changed line in a large image, beside Docker Swarm with a registry; and what an upload costs a server."""

from tests.meta.bench import everyday


def run(scale):
    return everyday.run(scale, "--products", "encamp", "Swarm", "--work", "change", "upload")

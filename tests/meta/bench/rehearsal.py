"""rehearsal: how soon a rehearsal of a broken backup gives its verdict."""

from tests.meta.bench import everyday


def run(scale):
    return everyday.run(scale, "--products", "encamp", "--work", "rehearsal")

"""logs: how soon a container's line can be read after much earlier output, on each engine."""

from dataclasses import replace

from tests.meta.bench import everyday
from tests.support.engines import ENGINES


def run(scale):
    for engine in ENGINES:
        figures = everyday.run(scale, "--products", "encamp", "--work", "log_lines", "--engine", engine)
        yield from (replace(figure, name=f"{engine}: {figure.name}") for figure in figures)

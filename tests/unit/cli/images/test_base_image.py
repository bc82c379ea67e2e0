"""Which image a build starts from."""

import pytest

from daemon.cli.images.base_image import Base, base_of

STAGES = """
ARG VERSION=22
ARG IMAGE="node:${VERSION}"
# FROM scratch
FROM --platform=$BUILDPLATFORM golang AS tools
RUN make
FROM $IMAGE as Base
WORKDIR /app
FROM base
COPY --from=tools /tool \\
  /bin/
CMD tool
"""


@pytest.mark.parametrize(
    ("dockerfile", "options", "expected"),
    [
        (STAGES, [], Base("node:22", 2)),
        (STAGES, ["--build-arg=VERSION=24"], Base("node:24", 2)),
        (STAGES, ["--target=tools"], Base("golang", 1)),
        ("FROM app", ["--build-context=app=docker-image://app:2"], Base("docker-image://app:2", 0)),
        ("FROM app:${TAG%-slim}", [], None),
        ("", [], None),
    ],
)
def test_the_base_is_that_of_the_stage_which_is_built(dockerfile, options, expected):
    assert base_of(dockerfile, options) == expected


@pytest.mark.parametrize("in_engine", [[], ["os", "app 1"], ["other"]])
def test_only_the_layers_below_its_own_count(in_engine):
    base = Base("app:latest", 1)
    first = base.identity(["os", "app 1", "theme 1"], [])
    assert base.identity(["os", "app 1", "theme 2"], in_engine) == first
    assert base.identity(["os", "app 2", "theme 1"], in_engine) != first

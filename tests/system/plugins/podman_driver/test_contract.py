"""The driver conformance kit against the podman driver on a real podman."""

from typing import Any, ClassVar

import pytest

from plugins.driver import Driver
from plugins.podman_driver.driver import PodmanDriver
from tests.support.podman import Podman
from tests.system.plugins.docker_driver import test_contract as docker

pytestmark = [pytest.mark.root]


class TestPodmanContract(docker.TestDockerContract):
    """The same tasks as for docker: what they use has the same names."""

    driver_class: ClassVar[type[Driver]] = PodmanDriver

    @pytest.fixture(autouse=True)
    def _engine(self, podman_engine: Podman) -> None:
        self.engine = podman_engine

    def plugin_settings(self) -> dict[str, Any]:
        return {"socket_path": str(self.engine.socket)}

"""Both container drivers accept what a node adds to a task's configuration for a login."""

import pytest

from daemon.model.security.registry_login import RegistryCredentials, preferring_local_image, with_credentials
from plugins.configblock import decode
from plugins.docker_driver.config import DockerConfig
from plugins.podman_driver.config import PodmanConfig


@pytest.mark.parametrize(
    ("driver", "kind", "image"),
    [("docker", DockerConfig, "ghcr.io/ada/app"), ("podman", PodmanConfig, "docker://ghcr.io/ada/app")],
)
def test_the_drivers_read_the_login_and_the_preference_for_the_local_image(driver, kind, image):
    config = {"image": image, "force_pull": True}
    credentials = RegistryCredentials(registry="ghcr.io", username="ada", password="a:b")
    auth = decode(kind, with_credentials(config, credentials)).auth
    assert (auth.username, auth.password) == ("ada", "a:b")
    assert not decode(kind, preferring_local_image(driver, config)).force_pull

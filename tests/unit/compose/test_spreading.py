"""What `x-encamp: {spread: true}` converts to, and what it refuses."""

import pytest
from msgspec.structs import replace

from daemon.compose.facts import ClusterFacts
from daemon.jobspec.diagnostics import render
from tests.support.compose_projects import read

SHOP = """
services:
  db: {image: db, restart: always, expose: [5432], networks: {back: {aliases: [pg]}}, hostname: primary}
  migrate: {build: ., networks: [back], depends_on: [db]}
  web:
    build: .
    restart: always
    ports: ["8080:80"]
    networks: [default, back]
    depends_on: {migrate: {condition: service_completed_successfully}}
    labels: {traefik.http.services.web.loadbalancer.server.port: "9000"}
networks: {back: {internal: true}}
x-encamp: {spread: %s}
--- Dockerfile
FROM scratch
"""


def converted(folder, text):
    return read(folder, text, lambda *_: ClusterFacts())


def spread(folder, keys, top=""):
    services = f"services:\n  web: {{image: web, restart: always, {keys}}}\n"
    return converted(folder, f"{services}x-encamp: {{spread: true{top}}}")


def test_a_spread_project_has_the_names_segments_and_ports_that_it_has_on_one_node(tmp_path):
    apart, together = (converted(tmp_path, SHOP % word).job for word in ("true", "false"))
    assert together.colocate and not apart.colocate
    for group, twin in zip(apart.task_groups, together.task_groups, strict=True):
        assert group.networks == (replace(twin.networks[0], mode="private"),)
        assert group.all_services == twin.all_services
        assert not group.sticky_node
    db, _, web = (group.networks[0] for group in apart.task_groups)
    assert not db.reserved_ports + db.dynamic_ports + web.dynamic_ports
    assert [port.value for port in web.reserved_ports] == [8080]


def test_replicas_may_have_a_fixed_port_and_then_stop_first(tmp_path):
    result = spread(tmp_path, 'ports: ["80:80"], deploy: {replicas: 2, update_config: {order: start-first}}')
    assert result.job.task_groups[0].update.order != "start-first"
    assert "the same port" in render(result.diagnostics)


@pytest.mark.parametrize(
    ("keys", "top", "is_refused"),
    [
        ("volumes: ['/srv/a:/a']", "", True),
        ("volumes: ['/srv/a:/a:ro']", "", True),
        ("volumes: ['./a:/a']", ", directory: /srv/shop", True),
        ("volumes: ['/srv/a:/a'], deploy: {placement: {constraints: ['node.hostname != a']}}", "", True),
        ("volumes: ['/srv/a:/a'], deploy: {placement: {constraints: ['node.hostname == a']}}", "", False),
        ("volumes: ['/srv/a:/a']", ", node: a", False),
        ("volumes: ['/srv/a:/a'], x-encamp: {stateless: true}", "", False),
        ("volumes: ['/etc/localtime:/etc/localtime:ro']", "", False),
    ],
)
def test_a_service_with_a_host_path_must_name_its_node(tmp_path, keys, top, is_refused):
    result = spread(tmp_path, keys, top)
    assert (result.job is None) == is_refused
    assert ("must name the node" in render(result.diagnostics)) == is_refused


def test_a_proxy_that_asks_its_own_engine_is_warned(tmp_path):
    proxy = (
        "  proxy: {image: traefik, volumes: ['/var/run/docker.sock:/var/run/docker.sock']}\nnetworks: {back"
    )
    result = converted(tmp_path, (SHOP % "true").replace("networks: {back: {int", proxy + ": {int"))
    assert "only the containers of its own node" in render(result.diagnostics)


def test_replicas_may_share_a_seeded_folder_because_its_volume_keeps_them_together(tmp_path):
    text = "services:\n  web: {image: web, scale: 2, volumes: ['./a:/a']}\nx-encamp: {spread: true}"
    assert converted(tmp_path, text + "\n--- a/file\ntext").job.task_groups[0].volumes

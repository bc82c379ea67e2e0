"""A project does what it does under Compose, or its reader says what differs."""

import inspect

import pytest

from daemon.compose import forms
from daemon.compose.facts import ClusterFacts
from daemon.compose.keys import IDLE, IGNORED, IGNORED_IN_BUILD, REFUSED
from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import render
from tests.support.compose_projects import PROJECTS, one, read

_COMMON = "name: x, driver: x, driver_opts: {a: b}, labels: [a]"
#: with PROJECTS, these use every key.
RARE_KEYS = [
    *(one(f"{key}: x") for key in (*IGNORED.split(), *REFUSED)),
    one("uts: host\nuserns_mode: host\ncgroup: host\nstorage_opt: {size: 1G}\nx-encamp: {once: true}"),
    one("ports: ['80:80']", "x-encamp: {ports: private}"),
    one("gpus: [{count: 1, device_ids: ['0'], options: {a: b}}]"),
    one("devices: [{source: /dev/a, target: /dev/b, permissions: r}]"),
    one("ports: [{target: 1, host_ip: 127.0.0.1, protocol: udp}]\nhealthcheck: {start_interval: 1s}"),
    one("depends_on: {absent: {required: false}}"),
    one("", "jobs: {}\nmodels: {}"),
    one("deploy: {mode: global, endpoint_mode: vip, rollback_config: {}}"),
    one("deploy: {placement: {constraints: [node.id == a], preferences: [], max_replicas_per_node: 1}}"),
    one("deploy: {update_config: {parallelism: 2, delay: 9s, order: start-first, max_failure_ratio: 1}}"),
    one("deploy: {update_config: {monitor: 9m, failure_action: rollback}}"),
    one("", "networks: {default: {name: x, internal: true}}"),
    one("deploy: {labels: [traefik.enable=true], restart_policy: {condition: none, window: 1s}}"),
    one("networks: {default: {priority: 1, gw_priority: 1, driver_opts: {}, interface_name: a}}"),
    *(
        one(f"networks: {{default: {{{key}: x}}}}")
        for key in ("ipv4_address", "ipv6_address", "link_local_ips", "mac_address")
    ),
    one(
        "volumes:\n- {type: bind, source: /a, target: /a, bind: {propagation: shared, create_host_path: false}}"
    ),
    one("volumes:\n- {type: bind, source: /a, target: /a, bind: {selinux: z, recursive: disabled}}"),
    one("volumes:\n- {type: tmpfs, target: /a, tmpfs: {mode: 1}, image: {}}"),
    one(
        "volumes:\n- {type: volume, source: v, target: /a, volume: {subpath: a, labels: []}}",
        "volumes: {v: }",
    ),
    *(one("volumes: ['v:/a']", f"volumes: {{v: {{{key}}}}}") for key in _COMMON.split(", ")),
    one("", f"networks: {{n: {{{_COMMON}, internal: true, ipam: {{}}, attachable: true}}}}"),
    one("", "networks: {n: {enable_ipv4: false, enable_ipv6: true}}"),
    one("secrets: [{source: s, gid: 1}]", f"secrets: {{s: {{{_COMMON}, template_driver: x}}}}"),
    one("x-encamp: {route: {host: a.b, port: 1, path: /a, strip_path: true, tls: none, protocol: h2c}}"),
    one("x-encamp: {route: {host: a.b, port: 1, sticky: cookie, redirect_http: false}}"),
    one("x-encamp: {route: {host: a.b, port: 1, response_timeout: 9s, max_latency: 1s, probe: false}}"),
    one("x-encamp: {route: {host: a.b, port: 1, public: true}}"),
    one("x-encamp: {route: {host: a.b, port: 1, max_error_percent: 5, error_statuses: [403]}}"),
    one("x-encamp: {route: {host: a.b, port: 1, basic_auth: a, allow: 10.0.0.1, redirect_from: c.d}}"),
    one("expose: [80]\nx-encamp: {route: a.b}"),
    one("", "x-encamp: {namespace: a, node_pool: b, datacenters: [c], node: d, edition: 3}"),
    one("volumes: [./a:/a]\nx-encamp: {stateless: true, actions: {a: b}}", "x-encamp: {directory: /d}"),
    one(
        "build: {context: c, dockerfile: d, target: t, network: n, shm_size: 1m, no_cache: true, pull: true}"
    ),
    one(
        "build: {dockerfile_inline: d, cache_from: [a], cache_to: [a], tags: [a], platforms: [a], ssh: [default]}"
    ),
    one("build: {args: [a=b], labels: [a=b], additional_contexts: [a=b], extra_hosts: [a=b]}"),
    one("build: {secrets: [s]}"),
    one(
        "volumes: ['v:/a']\nx-encamp: {postgres: {standby: 1, strict: true}}",
        "volumes: {v: }\nx-encamp: {spread: true}",
    ),
    one("x-encamp: {once: true, timeout: 10m, fail_on_oom: false}"),
    one("x-encamp: {cron: '@daily', time_zone: Asia/Tokyo}"),
    one("", "x-encamp: {backup: {target: a, cron: '0 4 * * *', time_zone: Europe/Paris, keep: {last: 1}}}"),
    one("", "x-encamp: {backup: {target: a, rehearse: '0 5 * * 0', stop_tasks: true}}"),
    one("", "x-encamp: {backup: {target: a, max_freeze: 20s}}"),
    one(f"build: {dict.fromkeys(IGNORED_IN_BUILD.split(), 1)}"),
    "include: [{path: a.yaml, env_file: e, project_directory: d}]\n"
    "--- a.yaml\nservices: {a: {image: $A, env_file: e}}\n--- e\nA=1\n--- d/e\nB=1\n",
]
#: (a key that identifies the mapping, the key) -> why it needs neither an effect nor a warning.
EXEMPT = {
    ("services", "version"): "Compose ignores it too",
    ("services", "name"): "it is read before the other keys",
    ("spread", "in_place"): "it matters only on the machine of a node",
    ("spread", "edition"): "it has no effect",
    ("target", "exclude"): "it only accepts a path that the backup misses",
    ("consistency", "consistency"): "it matters only on macOS",
    ("host_ip", "name"): "it only describes the port",
    ("host_ip", "app_protocol"): "it only describes the port",
    ("host_ip", "mode"): "it matters only in Swarm",
    ("device_ids", "capabilities"): "Compose requires it for every GPU",
    ("template_driver", "external"): "a secret without content is external",
    ("spread", "override"): "it is read before the other keys",
    ("spread", "environments"): "it is read before the other keys",
    **{("image", key): "it does nothing to a container under Compose either" for key in IDLE.split()},
    ("replicas", "endpoint_mode"): "it matters only in Swarm",
    ("replicas", "rollback_config"): "it matters only in Swarm",
    ("parallelism", "max_failure_ratio"): "it matters only in Swarm",
    ("max_attempts", "window"): "it matters only in Swarm",
    ("ipam", "attachable"): "it matters only in Swarm",
    ("driver_opts", "labels"): "they only describe the volume, network, secret or config",
    ("nocopy", "labels"): "they only describe the volume",
}


@pytest.mark.thorough
def test_each_key_changes_the_job_or_causes_a_message(tmp_path, monkeypatch):
    """Each key of each mapping is left out in turn, in the projects that have it."""
    read_all, projects = forms._all, [*PROJECTS.values(), *RARE_KEYS]
    users: dict[tuple, set[int]] = {}

    def outcome(number, without=None):
        def spy(value, table, folder):
            if inspect.currentframe().f_back.f_code.co_qualname.startswith("keyed."):
                keys = tuple(table)
                for key in keys:
                    users.setdefault((keys, key), set()).update([number] if key in value.data else [])
                kept = {key: each for key, each in value.data.items() if (keys, key) != without}
                value = Value(kept, value.range, value.keys)
            return read_all(value, table, folder)

        monkeypatch.setattr(forms, "_all", spy)
        result = read(tmp_path / str(number), projects[number])
        return result.job, result.plan, [each.summary for each in result.diagnostics]

    whole = [outcome(number) for number in range(len(projects))]
    silent = {
        next((each for each in EXEMPT if each[0] in keys and each[1] == key), (keys[0], key))
        for (keys, key), numbers in list(users.items())
        if all(outcome(number, (keys, key)) == whole[number] for number in sorted(numbers))
    }
    assert len(users) > 200 and silent == EXEMPT.keys()


_TRAEFIK = "labels:\n- traefik.enable=true\n- traefik.http.services.s.loadbalancer.server.port=80"


@pytest.mark.parametrize(
    ("project", "words"),
    [
        (one("volumes: ['/srv:/data:ro,z']"), "selinux has no effect"),
        (one("ports: [80]", "networks: {default: {internal: true}}"), "is not published"),
        (one("labels: [traefik.tcp.routers.a.tls=true]"), "not its Docker provider"),
        (one("volumes: ['/run/docker.sock:/s']").replace("app:1", "traefik:v2.11"), "Traefik 3.4"),
        (one("deploy: {placement: {constraints: [node.role == manager]}}"), "node.role has no effect"),
        (one("deploy: {update_config: {order: start-first}}\nnetwork_mode: host"), "uses stop-first"),
        (one("pull_policy: daily"), "treated as always"),
        (one("x-encamp: {route: {host: a.b, port: 1, tls: none, basic_auth: a/b}}"), "passwords unencrypted"),
    ],
    ids=lambda value: "" if "\n" in value else value,
)
def test_a_difference_causes_a_warning(tmp_path, project, words):
    result = read(tmp_path, project)
    assert result.job is not None and words in render(result.warnings)


@pytest.mark.parametrize(
    "project",
    [
        one("pull_policy: missing\nstop_grace_period: 30s\nrestart: always\nports: ['53:53', '53:53/udp']"),
        one("restart: on-failure\nx-encamp: {once: true}", "networks: {default: {driver: bridge}}"),
        one(_TRAEFIK + "\n- traefik.http.routers.r.service=api@internal\nports: ['80:80']"),
        one("labels: [traefik.enable=false]"),
        one("", "--- .env\nCOMPOSE_FILE=compose.yaml:override.yaml\n--- override.yaml\nservices: {}\n"),
        one(
            "container_name: a\nhostname: a\nexpose: [80]\nlabels: [a=b]\nlogging: {driver: local}\n"
            "platform: linux/amd64\nstop_grace_period: 2m\nnetworks: [proxy, back]\nvolumes: ['d:/d:z']\n"
            "develop: {watch: []}\ndeploy: {restart_policy: {condition: any, window: 1m}}",
            "  b: {image: b, network_mode: 'service:app'}\nversion: '3'\nvolumes: {d: {labels: [a=b]}}\n"
            "networks: {proxy: {external: true}, back: {driver: overlay, attachable: true}}",
        ),
        one(_TRAEFIK, "--- compose.override.yaml\n"),
        one("network_mode: host\ndeploy: {update_config: {parallelism: 2}}", "  b: {image: b}"),
    ],
    ids=range(8),
)
def test_what_works_as_under_compose_causes_none(tmp_path, project):
    one_node = ClusterFacts(running_nodes=lambda: frozenset({"a"}), has_private_ports=True)
    assert not read(tmp_path, project, lambda *_: one_node).diagnostics


@pytest.mark.parametrize(
    "project", [one("", "networks: {default: {external: true}}\n"), one(_TRAEFIK)], ids=["network", "traefik"]
)
def test_a_project_that_needs_a_neighbour_is_asked_for_its_node(tmp_path, project):
    def said(text):
        return render(read(tmp_path, text, lambda *_: ClusterFacts()).diagnostics)

    assert "x-encamp: {node: NAME}" in said(project) and not said(project + "x-encamp: {node: a}")


@pytest.mark.parametrize(
    ("more", "warning"),
    [("", ""), ("ports: ['80:80']", "the same port"), ("volumes: ['/srv:/srv']", "")],
)
def test_a_service_starts_first_if_two_containers_can_run(tmp_path, more, warning):
    result = read(tmp_path, one("deploy: {update_config: {order: start-first}}\n" + more))
    assert result.job.task_groups[0].update.order == ("stop-first" if warning else "start-first")
    assert warning in render(result.warnings)


def test_the_warning_about_tcp_routers_ends_with_the_provider_that_it_advises(tmp_path):
    routed = "labels: [traefik.tcp.routers.db.rule=x]\ncommand: [--providers.%s=true]"
    assert "TCP and UDP routers" in str(read(tmp_path, one(routed % "docker")).diagnostics)
    assert "TCP and UDP routers" not in str(read(tmp_path, one(routed % "nomad")).diagnostics)

"""Compose projects that together use every key. Each is a text in which `--- PATH` begins a further file."""
# ruff: noqa: E501

import dataclasses

from daemon.compose.facts import offline
from daemon.compose.project import Options
from daemon.compose.read import read_compose

ENVIRONMENT = {"TAG": "7", "EMPTY": "", "PASSED": "from outside", "TOKEN": "s3cret"}


def one(keys, rest=""):
    """A project with the service `app`."""
    lines = "".join(f"    {line}\n" for line in keys.split("\n"))
    return f"services:\n  app:\n    image: app:1\n{lines}{rest}"


_DB = "  db:\n    image: db:1\n"
# fmt: off
PROJECTS = {
    "plain": "version: '3.8'\nname: My.Shop\nservices: {app: {image: 'app:1'}}",
    "defaults": one("user: ${NOBODY:-x}${EMPTY:-y}${EMPTY-z}${TAG:+a}${EMPTY:+b}${EMPTY+c}\nworking_dir: /${NOBODY-${TAG}}"),
    "dollars": one("command: [sh, -c, 'echo $$HOME $${A} $$$${B} $TAG ${TAG:?needed} 5$ %{x} %%{y}']"),
    "dot_env": one("environment: {A: $A, B: $B, C: $C, D: $D, E: $E, F: $F, TAG: $TAG}", """--- .env
# a comment
export A=plain text # and another
B='as $TAG is\\n'
C="tab\\t$A \\"q\\" \\$TAG"
D: colon
E="two
lines"
F=a#b=c
TAG=loses
"""),
    "env_file": one("env_file: [a.env, b.env]\nenvironment: [B=own, PASSED, MISSING, NOTHING=]",
                    "--- a.env\nA=1\nB=1\nC=1\nTAG\n--- b.env\nC=${A}2\n"),
    "env_file_long": one("env_file:\n- {path: none.env, required: false}\n- {path: raw.env, format: raw}",
                         "--- raw.env\nA='$x' # y\n"),
    "scalars": one("environment: {A: no, B: 22:22, C: 1.50, D: 010, E: true, F: 0x1f, G: 1_000, H: '007', I: 1e3, J: ~}"),
    "odd_names": one("environment: {a.b: 1, 9x: 2, 'c d': \"line\\nbreak\", ü: é}"),
    "commands": one("entrypoint: /bin/sh -c\ncommand: echo 'a b' \"c\\\"d\" e\\ f"),
    "escapes": one(r"""command: echo "a\$$b\nc\x'" d\te 'f\ng' "" h"""),
    "no_entrypoint": one("entrypoint: []\ncommand: [run, '1']"),
    "ports": one("ports: [22:22, 80, '8080:81', '127.0.0.1:5432:5432', '0.0.0.0:90:91', '[::1]:92:92', '127.0.0.1::93']"),
    "udp": one("ports: ['53:53', '53:53/udp', 69/udp]"),
    "port_ranges": one("ports: ['8000-8002:9000-9002', 7000-7001, '6000-6010:60']"),
    "ports_long": one("ports:\n- {target: 80, published: 8080, protocol: tcp, mode: host, name: web}\n- {target: 81}"),
    "expose": one("expose: [80, '81/udp', 90-92]"),
    "volumes": one("volumes: ['data:/data', 'data:/again/:ro', /scratch, 'old:/old:nocopy']",
                   "volumes:\n  data:\n  old: {external: true, name: kept}"),
    "volumes_long": one("volumes:\n- {type: volume, source: data, target: /d, read_only: true, volume: {nocopy: true}}\n"
                        "- {type: tmpfs, target: /t, tmpfs: {size: 1m}}", "volumes: {data: {name: mine}}"),
    "host_paths": one("volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro', '/srv:/srv:rshared']"),
    "relative_paths": one("volumes: ['./conf/a.conf:/etc/a.conf:ro', './conf:/conf']",
                          "--- conf/a.conf\n{{ x }} ${y}\n--- conf/sub/empty\n"),
    "tmpfs": one("read_only: true\ntmpfs: [/run, '/tmp:size=64m,mode=1777']"),
    "restart_no": one("restart: no"),
    "restart": one("restart: on-failure:3", f"{_DB}    restart: unless-stopped\n  c: {{image: c, restart: always}}"),
    "names": one("container_name: shop_app\nhostname: front\ndomainname: example.test"),
    "depends_short": one("depends_on: [db]", _DB),
    "depends_long": one("depends_on:\n  db: {condition: service_healthy}\n  init: {condition: service_completed_successfully}\n"
                        "  c: {condition: service_started, restart: true}", f"{_DB}  init: {{image: i}}\n  c: {{image: c}}"),
    "links": one("links: ['db:database']", _DB),
    "healthcheck": one("healthcheck: {test: curl -f localhost, interval: 1m30s, timeout: 500ms, retries: 5, start_period: 5m}"),
    "healthcheck_off": one("healthcheck: {disable: true}", f"{_DB}    healthcheck: {{test: [CMD, ping]}}"),
    "networks": one("networks: {front: {aliases: [www]}, back: }", f"{_DB}    networks: [back]\nnetworks:\n  front: {{external: true}}\n  back:"),
    "network_mode": one("network_mode: host", f"{_DB}    network_mode: none"),
    "build": one("build: ."),
    "privileges": one("cap_add: [NET_ADMIN]\ncap_drop: [ALL]\nprivileged: 'true'\nuser: 1000:1000\ngroup_add: [video]\n"
                      "security_opt: ['no-new-privileges:true']"),
    "secrets": one("secrets: [password, {source: token, target: api, uid: '7', mode: 0400}, old]",
                   "secrets:\n  password: {file: ./pw}\n  token: {environment: TOKEN}\n  old: {external: true}\n--- pw\nhunter2\n"),
    "configs": one("configs: [inline, {source: file, target: /etc/x}]",
                   "configs:\n  inline: {content: 'tag $TAG'}\n  file: {file: x}\n--- x\ntext\n"),
    "traefik": one("labels:\n- traefik.enable=true\n- traefik.http.routers.a.rule=Host(`a.test`)\n"
                   "- traefik.http.services.a.loadbalancer.server.port=3000\n- team=shop\n- bare"),
    "deploy": one("deploy:\n  replicas: ${TAG}\n  resources:\n    limits: {cpus: '0.5', memory: 1.5G, pids: 9}\n"
                  "    reservations: {memory: 100M}\n  restart_policy: {condition: on-failure, delay: 5s, max_attempts: 2}"),
    "limits": one("mem_limit: 256m\nmem_reservation: 32mb\ncpus: 1.5\npids_limit: 100\nshm_size: 1gb\ncpuset: '0'\nscale: 2"),
    "gpus": one("deploy: {resources: {reservations: {devices: [{driver: nvidia, count: 2, capabilities: [gpu]}]}}}"),
    "kernel": one("sysctls: {net.core.somaxconn: 1024}\nulimits: {nproc: 64, nofile: {soft: 10, hard: 20}}\n"
                  "pid: host\nipc: host\ndevices: ['/dev/fuse', '/dev/a:/dev/b:r']\noom_score_adj: 5"),
    "dns": one("dns: 192.0.2.1\ndns_search: [a.test]\ndns_opt: [use-vc]\nextra_hosts: ['a:192.0.2.2', 'b=host-gateway']"),
    "hosts_map": one("extra_hosts: {a: '2001:db8::1'}"),
    "process": one("init: true\ntty: true\nstdin_open: true\nstop_signal: SIGQUIT\nstop_grace_period: 1m"),
    "engine": one("runtime: runc\nplatform: linux/arm64/v8\npull_policy: always\n"
                  "logging: {driver: json-file, options: {max-size: 1m, max-file: '2'}}"),
    "profiles": one("profiles: []", f"{_DB}    profiles: [debug]\n  c: {{image: c, profiles: [tools]}}\n--- .env\nCOMPOSE_PROFILES=debug\n"),
    "anchors": "x-base: &base {image: 'app:1', environment: &env {A: 1, B: 1}}\nx-more: &more {image: loses, init: true}\n"
               "services:\n  a: *base\n  b:\n    <<: [*base, *more]\n    environment: {<<: *env, B: 2}",
    "extends": one("environment: {A: 1}\nports: ['80']", "  b: {extends: app, environment: [B=2], ports: ['81']}"),
    "extends_file": "services:\n  app:\n    extends: {file: lib/base.yaml, service: base}\n    command: own\n"
                    "--- lib/base.yaml\nservices:\n  base: {image: b, command: [other, one], env_file: vars, volumes: ['./e:/e:ro']}\n"
                    "--- lib/e\nA=1\n--- lib/vars\nA=1\n",
    "include": "include: [db/compose.yaml]\n" + one("depends_on: [db]") +
               "--- db/compose.yaml\nservices: {db: {image: 'db:$V', volumes: ['data:/d']}}\nvolumes: {data: }\n--- db/.env\nV=2\n",
    "override": one("command: a b\nports: ['80:80']\nvolumes: ['/a:/x', '/b:/y']\nenvironment: [A=1, B=1]\ndns: [192.0.2.1]",
                    "--- override.yaml\nservices:\n  app:\n    command: c\n    ports: ['80:80', '81:81']\n    volumes: ['/c:/x']\n"
                    "    environment: {B: 2}\n    dns: 192.0.2.2\n  db: {image: d}\n"),
    "override_tags": one("ports: ['80:80']\ncap_add: [A]\nenvironment: {A: 1, B: 1}",
                         "--- override.yaml\nservices:\n  app:\n    ports: !override ['81:81']\n    cap_add: !reset []\n"
                         "    environment: {A: !reset null}\n"),
    "long_numbers": one("environment: {A: 1234567890123456789, B: -1234567890123456789, C: 18446744073709551615}"),
    "documents": one("user: a\ninit: true", "---\nservices: {app: {user: b}}"),
    "env_file_unused": one("init: true", f"{_DB}    profiles: [debug]\n    env_file: none.env"),
    "override_whole": one("secrets: [s]\nlogging: {driver: json-file, options: {max-size: 1m}}",
                          "secrets: {s: {environment: TOKEN}}\n--- override.yaml\nservices:\n  app:\n"
                          "    secrets: [{source: s, target: /run/secrets/s}]\n    logging: {driver: local}\n"),
    "spread": "x-encamp: {spread: true}\n" + one("ports: ['8080:80']\ndepends_on: [db]", f"{_DB}    expose: [5432]"),
}
_LATER = "--- override.yaml\nservices:\n  app:\n    "
#: a project that Compose reads in another way, and the words of the warning. Only Compose keeps what is "unwanted".
DIFFERENCES = {
    "reset_in_list": (one("environment: [A=unwanted]", _LATER + "environment: {A: !reset null}"), "Compose ignores"),
    "reset_beside_include": ("include: [a.yaml]\n" + one("", "  unwanted: !reset null\n--- a.yaml\nservices: {unwanted: {image: a}}"), "Compose ignores"),
    "reset_beside_anchor": ("x-a: &a {user: unwanted}\n" + one("<<: *a\nuser: !reset null"), "Compose ignores"),
    "reset_in_override": (one("", "--- override.yaml\nservices: {app: !override {image: a, user: !reset unwanted}}"), "Compose ignores"),
    "repetition": (one("labels: [a=1]", "  b: {extends: app, labels: [a=unwanted], profiles: [p]}\n  c: {extends: b, labels: [a=1], profiles: !reset []}"), "Compose ignores"),
    "repeated_mount": (one("volumes: ['/a:/x']", "  b: {extends: app, volumes: ['/unwanted:/x'], profiles: [p]}\n  c: {extends: b, volumes: ['/a:/x'], profiles: !reset []}"), "Compose ignores"),
    "no_value": (one("user:"), "Compose refuses"),
    "no_dependency": (one("depends_on: {absent: {condition: service_started, required: false}}"), "Compose refuses"),
    "two_counts": (one("scale: 2\ndeploy: {replicas: 3}"), "Compose refuses"),
    "two_limits": (one("mem_limit: 1g\ndeploy: {resources: {limits: {memory: 2g}}}"), "Compose refuses"),
    "named_replicas": (one("scale: 2\ncontainer_name: a"), "Compose refuses"),
}
# fmt: on


def write(folder, project):
    """Returns the options for the main file, `compose.yaml`."""
    for part in f"compose.yaml\n{project}".replace("\n--- ", "\n\0").split("\0"):
        name, _, text = part.partition("\n")
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return Options([str(each) for each in folder.glob("override.yaml")], environment=ENVIRONMENT)


def read(folder, project, look_up=offline, **wishes):
    options = dataclasses.replace(write(folder, project), **wishes)
    return read_compose(
        (folder / "compose.yaml").read_bytes(), str(folder / "compose.yaml"), options, look_up
    )

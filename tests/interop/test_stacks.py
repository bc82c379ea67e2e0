"""Stacks of real programs behave under encamp as they do under Docker Compose."""

import re
import subprocess
import sys

import pytest

from tests.interop.stacks import compared, compose, encamp, engine, execute, loopback_only
from tests.support import images
from tests.support.harness import wait_for
from tests.support.own_network import HERE, THERE, ask, needs_networks, run

__all__ = ["compose", "encamp", "engine", "loopback_only"]
pytestmark = [pytest.mark.long, pytest.mark.root, needs_networks, pytest.mark.timeout(900)]

#: `*page` serves $TEXT at port 80.
BASE = """
x-idle: &idle {image: $BUSYBOX, init: true, command: sleep 9999}
x-page: &page
  <<: *idle
  command: sh -c 'echo $$TEXT > /tmp/index.html; exec httpd -f -p 80 -h /tmp'
services:"""


def fetch(target):
    return f"timeout 3 wget -qO- http://{target}/"


def open_ports(site):
    """The TCP ports of the machine that its neighbour can connect to."""
    scan = f"""import socket
for port in range(1, 65536):
    with socket.socket() as each:
        each.settimeout(5)
        each.connect_ex(("{HERE}", port)) or print(port)"""
    return set(map(int, run("nsenter", f"--net={site.engine.neighbour}", sys.executable, "-c", scan).split()))


SHOP = """
services:
  db:
    image: $POSTGRES
    environment: {VERSION: $VERSION}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -h db, interval: 1s, retries: 120}
  migrate:
    image: $POSTGRES
    command: psql -h db -c 'create table if not exists steps (n int); insert into steps values ($VERSION)'
    depends_on: {db: {condition: service_healthy}}
  app:
    image: $POSTGRES
    init: true
    command: sh -c 'psql -h db -Atc "select sum(n), $VERSION from steps" > /tmp/index.html; exec httpd -fp 8000 -h /tmp'
    ports: ["8000:8000"]
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {data: }
"""


@compared
def test_an_application_starts_after_the_migration_of_postgresql(site):
    site.up("shop", SHOP, VERSION=1)
    site.expect("1|1", site.get, 8000)
    site.up("shop", VERSION=2)
    site.expect("3|2", site.get, 8000)


PROXIED = """
  app: {<<: *page, environment: {TEXT: $TEXT}}
  front:
    image: $NGINX
    ports: ["8000:80"]
    volumes: ["./site.conf:/etc/nginx/conf.d/default.conf:ro"]
    depends_on: [app]
--- site.conf
server { listen 80; location / { proxy_pass http://app; } }
"""


@compared
def test_nginx_reaches_a_service_after_its_update(site):
    site.up("web", BASE + PROXIED, TEXT="old")
    site.expect("old", site.get, 8000)
    before = site.inspect("web/front")["State"]["StartedAt"]
    site.up("web", TEXT="new")
    site.expect("new", site.sh, "web/app", fetch("127.0.0.1"))
    assert site.get(8000) == "new" and site.inspect("web/front")["State"]["StartedAt"] == before


FOLLOWERS = """
  cache:
    image: $REDIS
    environment: {VERSION: $VERSION}
    healthcheck: {test: redis-cli ping, interval: 1s, retries: 60}
  warmer: &client
    image: $REDIS
    init: true
    command: sh -c 'redis-cli -h cache incr starts; exec sleep 9999'
    depends_on: {cache: {condition: service_healthy, restart: true}}
  other: {<<: *client, depends_on: {cache: {condition: service_healthy}}}
"""


@compared
def test_only_a_dependent_with_restart_follows_an_update_of_redis(site):
    def starts():
        return [site.inspect(f"app/{each}")["State"]["StartedAt"] for each in ("warmer", "other")]

    site.up("app", BASE + FOLLOWERS, VERSION=1)
    site.expect("2", site.sh, "app/cache", "redis-cli get starts")
    before = starts()
    site.up("app", VERSION=2)
    site.expect("1", site.sh, "app/cache", "redis-cli get starts")
    assert [old == new for old, new in zip(before, starts(), strict=True)] == [False, True]


EDGE = """
services:
  traefik:
    image: $TRAEFIK
    command: --entryPoints.web.address=:80 --providers.docker.exposedByDefault=false --global.checkNewVersion=false
    ports: ["8000:80"]
    volumes: ["$SOCKET:/var/run/docker.sock"]
networks: {default: {name: proxy, external: true}}
"""
BLOG = """
  app:
    <<: *page
    environment: {TEXT: blog}
    labels:
      - traefik.enable=true
      - traefik.http.routers.blog.rule=Host(`blog.test`)
      - traefik.http.routers.blog.service=blog-svc
      - traefik.http.services.blog-svc.loadbalancer.server.port=80
      - traefik.http.routers.admin.rule=Host(`admin.test`)
      - traefik.http.routers.admin.middlewares=auth@docker
      - traefik.http.middlewares.auth.basicauth.users=u:{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M=
networks: {default: {name: proxy, external: true}}
"""
#: only its image names the port.
WIKI = """
  app:
    image: $NGINX
    labels: [traefik.enable=true, traefik.http.routers.wiki.rule=Host(`wiki.test`)]
    networks: [proxy]
networks: {proxy: {external: true}}
"""


def check_routes(site):
    for host, page in (("blog.test", "blog"), ("wiki.test", "nginx"), ("admin.test", "401")):
        site.expect(page, site.get, 8000, host)
        assert {site.get(8000, host) for _ in range(6)} == {page}


@compared
def test_two_projects_behind_one_traefik_open_no_port(site):
    before = open_ports(site)
    site.create_network("proxy")
    for project, text in (("edge", EDGE), ("blog", BASE + BLOG), ("wiki", BASE + WIKI)):
        site.up(project, text)
    check_routes(site)
    assert open_ports(site) - before == {8000}


def test_the_nomad_provider_has_the_same_routes_and_a_bare_name_counts_while_it_is_unique(encamp, start):
    def instances(name):
        found = encamp.agent.run("service", "info", "-json", name, check=False).stdout
        return re.findall(r'"JobID": "(\w+)"', found)

    http = re.findall(r"HTTP API listening on (\S+)", encamp.agent.log.read_text())[-1]
    options = (
        f"--entryPoints.web.address=:8000 --providers.nomad.endpoint.address={http} --providers.nomad.watch"
    )
    start("traefik", "--global.checkNewVersion=false", *options.split())
    encamp.up("blog", BASE + BLOG)
    encamp.expect("blog", encamp.get, 8000, "blog.test")
    assert instances("app") == ["blog"] and encamp.get(8000, "app") == "404"
    encamp.up("wiki", BASE + WIKI)
    check_routes(encamp)
    assert instances("app") == [] and instances("wiki-app") == ["wiki"]
    # a Traefik on another node needs the node's address
    encamp.up("wiki", BASE + WIKI.replace("networks: [proxy]", "ports: ['80']"))
    assert encamp.agent.json("service", "info", "-json", "wiki-app")[0]["Address"] == HERE
    check_routes(encamp)


TIERS = """
  db: {<<: *page, environment: {TEXT: db}, networks: [back]}
  api: {<<: *page, environment: {TEXT: api}, networks: {back: , shared: {aliases: [shop]}}}
  lone: {<<: *page, environment: {TEXT: lone}, ports: ["8000:80"]}
networks: {back: {internal: true}, shared: {external: true}}
"""
VISITOR = "\n  client: *idle\nnetworks: {default: {name: shared, external: true}}"


@compared
def test_only_services_that_share_a_network_reach_each_other(site):
    site.create_network("shared")
    site.up("shop", BASE + TIERS)
    site.up("other", BASE + VISITOR)
    db, lone = (site.sh(f"shop/{each}", "hostname -i") for each in ("db", "lone"))
    for target, page in (("api", "api"), ("shop", "api"), ("shop-api-1", "api"), (f"{HERE}:8000", "lone")):
        site.expect(page, site.sh, "other/client", fetch(target))
    site.expect("db", site.sh, "shop/api", fetch("db"))
    site.expect("db", site.sh, "shop/api", fetch(db))
    for client, target in (*(("other/client", each) for each in ("db", db, lone)), ("shop/lone", db)):
        assert site.sh(client, fetch(target)) == "", (client, target)
    answering = ["busybox", "nc", "-ll", "-p", "99", "-e", "echo", "out"]
    with subprocess.Popen(["nsenter", f"--net={site.engine.neighbour}", *answering]) as server:
        try:
            site.expect("out", site.sh, "shop/api", f"nc -w 3 {THERE} 99")
            assert site.sh("shop/db", f"nc -w 3 {THERE} 99") == ""
        finally:
            server.kill()


def test_a_network_of_the_same_name_in_another_namespace_is_another_network(encamp):
    encamp.agent.run("namespace", "apply", "team")
    encamp.up("shop", BASE + TIERS)
    encamp.up("other", BASE + VISITOR + "\nx-encamp: {namespace: team}")
    encamp.expect("lone", encamp.sh, "other/client", fetch(f"{HERE}:8000"))
    for target in ("api", encamp.sh("shop/api", "hostname -i")):
        assert encamp.sh("other/client", fetch(target)) == ""
    assert "10.97.0." not in encamp.sh("other/client", "timeout 3 ping -c 1 api")
    # a restricted namespace does not get the images that others have left on the node
    encamp.agent.run("namespace", "apply", encamp.agent.job('name = "guests"\nrestricted = true'))
    encamp.up(
        "guest",
        BASE + "\n  a: {<<: *idle, pull_policy: never, restart: no}\nx-encamp: {namespace: guests}",
        fails=True,
    )
    assert "for this restricted namespace" in encamp.said


def test_the_services_of_a_spread_project_reach_each_other_at_their_nodes(encamp):
    text = "\n  a: {<<: *page, environment: {TEXT: a}, expose: [80]}\n  b: *idle\nx-encamp: {spread: true}"
    encamp.up("wide", BASE + text)
    encamp.expect("a", encamp.sh, "wide/b", fetch("a"))


TUNNEL = """
  vpn:
    image: $REDIS
    ports: ["8000:80"]
    healthcheck: {test: 'test $$(redis-cli incr checks) -gt 3', interval: 1s, retries: 60}
  app:
    image: $REDIS
    init: true
    restart: always
    command: sh -c 'test $$(redis-cli get checks) -gt 3 && echo after > index.html; exec httpd -fp 80'
    network_mode: service:vpn
    depends_on: {vpn: {condition: service_healthy}}
  client: {<<: *idle, depends_on: [app]}
"""


@compared
def test_a_service_starts_in_the_network_of_a_healthy_one(site):
    site.up("tunnel", BASE + TUNNEL)
    site.expect("after", site.get, 8000)
    site.expect("after", site.sh, "tunnel/client", fetch("vpn"))


PORTS = """
  web: {<<: *page, environment: {TEXT: $TEXT}, ports: ["8000:80", "8001:80/udp", "127.0.0.1:8001:80"]}
  dns:
    image: $NGINX
    ports: ["8000:53/udp", "8002:53"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
--- nginx.conf
load_module /usr/lib/nginx/modules/ngx_stream_module.so;
events {}
stream { server { listen 53 udp; listen 53; return $protocol; } }
"""


@compared
def test_a_port_is_open_only_for_its_protocol_and_at_its_address(site):
    for text in ("old", "new"):
        site.up("ports", BASE + PORTS, TEXT=text)
        site.expect(text, site.get, 8000)
    site.expect("UDP", lambda: ask(HERE, 8000, "udp", at=site.engine.neighbour))
    site.expect("new", lambda: execute("busybox", "sh", "-c", fetch("127.0.0.1:8001")).stdout.strip())
    for port, protocol in ((8001, "tcp"), (8002, "udp")):
        assert ask(HERE, port, protocol, at=site.engine.neighbour) == "ConnectionRefusedError"


SEEDS = """
  db: {image: $REDIS, healthcheck: {test: redis-cli ping, interval: 1s, retries: 60}}
  seed: &seed
    image: $REDIS
    command: redis-cli -h db incr seed
    restart: "no"
    depends_on: {db: {condition: service_healthy}}
  flaky: {<<: *seed, restart: on-failure, command: "sh -c 'test $$(redis-cli -h db incr flaky) -ge 2'"}
  app: {<<: *idle, restart: "no", depends_on: [seed]}
"""


@compared
def test_a_service_that_has_ended_runs_again_only_with_the_next_up(site):
    for runs in ("1\n2", "2\n3"):
        site.up("seeds", BASE + SEEDS)
        site.expect(runs, site.sh, "seeds/db", "redis-cli mget seed flaky")
        site.client.kill(site.inspect("seeds/app")["Id"])
        site.expect([], site.running, "seeds", "seed", "flaky", "app")


@compared
def test_an_update_pulls_first_and_follows_the_pull_policy(site):
    name = "127.0.0.1:5000/app"
    text = "\n  app: {<<: *page, image: $IMAGE, pull_policy: $POLICY, ports: ['8000:80']}"

    def push(word):
        """The engine's `latest` stays what it was."""
        kept = site.client.images(name, quiet=True)
        images.import_image(site.client, f"{name}:latest", images.busybox_tar(), [f"ENV TEXT={word}"])
        wait_for("the push", lambda: "error" not in site.client.push(name, "latest", auth_config={}))
        site.client.remove_image(name)
        for each in kept:
            site.client.tag(each, name)

    site.folder.mkdir()
    config = site.folder / "registry.yaml"
    config.write_text("version: 0.1\nstorage: {inmemory: {}}\nhttp: {addr: '127.0.0.1:5000'}")
    with subprocess.Popen(["docker-registry", "serve", config]) as registry:
        try:
            push("first")
            site.up("app", BASE + text, IMAGE=name, POLICY="missing")
            site.expect("first", site.get, 8000)
            before = site.inspect("app/app")["Id"]
            for policy in ("missing", "never"):
                site.up("app", IMAGE=f"{name}:mistyped", POLICY=policy, fails=True)
                assert "mistyped" in site.said and site.inspect("app/app")["Id"] == before
            push("second")
            site.restart("app")
            site.up("app", IMAGE=name, POLICY="missing")
            site.expect("first", site.get, 8000)
            for word in ("third", "fourth"):
                push(word)
                site.up("app", IMAGE=name, POLICY="always")
                site.expect(word, site.get, 8000)
        finally:
            registry.kill()
    site.restart("app")
    site.expect("fourth", site.get, 8000)
    site.down("app")
    for each in site.client.images(name, quiet=True):
        site.client.remove_image(each, force=True)


SETTINGS = """
  a: &limited {<<: *idle, cpus: 1}
  b: {<<: *limited, scale: 5}
  checked:
    <<: *idle
    image: checked
    pull_policy: never
    healthcheck: {interval: 1s, timeout: 20s, retries: 7}
  shell:
    <<: *idle
    environment: {MODE: outer, KEPT: "$${env.MODE} $${NOMAD_DC} $$$${MODE}"}
    command: sh -c 'MODE=inner; echo $${MODE} > /tmp/mode; exec sleep 9999'
    depends_on: {checked: {condition: service_healthy}}
"""


@compared
def test_cpu_limits_check_timings_and_dollar_signs_reach_the_container(site):
    images.import_image(
        site.client, "checked:latest", images.busybox_tar(), ["HEALTHCHECK --interval=1h CMD true"]
    )
    site.up("app", BASE + SETTINGS)
    site.expect("inner", site.sh, "app/shell", "cat /tmp/mode")
    site.observe(site.sh("app/shell", "echo $KEPT"))
    site.observe(site.inspect("app/checked")["Config"]["Healthcheck"])
    quota = site.sh("app/a", "cd /sys/fs/cgroup; cat cpu.max cpu/cpu.cfs_quota_us")
    assert site.observe(quota).startswith("100000")


SLOW = """
  db:
    <<: *idle
    command: sh -c 'trap "test $VERSION = 1 && sleep 33; echo clean > /d/end; exit" TERM; touch /up; sleep 9999 & wait'
    stop_grace_period: 90s
    volumes: ["data:/d"]
volumes: {data: }
"""


@compared
def test_a_slow_shutdown_gets_its_whole_grace_period(site):
    site.up("slow", BASE + SLOW, VERSION=1)
    site.expect("/up", site.sh, "slow/db", "ls /up")
    site.up("slow", VERSION=2)
    site.expect("clean", site.sh, "slow/db", "cat /d/end")


#: Compose needs Swarm or a newer engine for these keys.
ROLLED = """
  app:
    <<: *page
    environment: {TEXT: good}
    entrypoint: $ENTRY
    restart: on-failure:1
    ports: ["8000:80"]
    healthcheck: {test: 'test -e /once || ! touch /once', interval: 1h, start_period: 2m, start_interval: 1s}
    deploy:
      update_config: {failure_action: rollback}
      placement: {constraints: [node.platform.os == linux, node.labels.zone != far]}
"""


def test_a_failed_update_is_rolled_back(encamp):
    [node] = encamp.agent.json("node", "status", "-json")
    encamp.up("app", BASE + ROLLED + "x-encamp: {node: $NODE}", ENTRY="env", NODE="other", fails=True)
    encamp.up("app", ENTRY="env", NODE=node["Name"])
    encamp.up("app", ENTRY="false", NODE=node["Name"], fails=True)
    encamp.expect("good", encamp.get, 8000)

"""A tour of Nomad's HTTP API: it puts objects of every kind into a cluster, and keeps each response under its route.

It knows nothing of encamp, and runs unchanged against both programs.
"""

import asyncio
import base64
import json
import re
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlencode

import requests
from websockets.sync.client import connect

from tests.support.csikit import PASSWORD, user_job
from tests.support.harness import wait_for
from tests.support.loginkit import REDIRECT, Provider

WAIT_S = 90
GOSSIP_KEY = base64.b64encode(b"k" * 32).decode()


def chunks(response):
    """The parts of a stream as they arrive."""
    return iter(response.raw.read1, b"")


class Api:
    """Calls one cluster. `responses` has the bodies by route, such as "GET job/{}"; a text is not JSON."""

    def __init__(self, url, authority=True):
        self.url, self.authority, self.token = url, authority, ""
        self.responses = defaultdict(list)

    def send(self, route, *names, body=None, token=None, stream=False, **query):
        method, path = route.split()
        url = f"{self.url}{'' if path.startswith('/') else '/v1/'}{path.format(*names)}"
        data = body if body is None or isinstance(body, bytes) else json.dumps(body)
        # Nomad would hold back the end of a compressed stream
        headers = {"X-Nomad-Token": self.token if token is None else token, "Accept-Encoding": "identity"}
        method = "POST" if route in ("PUT jobs/statuses", "PUT client/metadata") else method
        return requests.request(
            method,
            url,
            params=query,
            data=data,
            headers=headers,
            timeout=WAIT_S,
            stream=stream,
            verify=self.authority,
        )

    def __call__(self, route, *names, status=200, **options):
        response = self.send(route, *names, **options)
        assert response.status_code == status, f"{self.url} {route}: {response.status_code} {response.text}"
        try:
            value = response.json()
        except ValueError:
            value = response.text
        self.responses[route].append(value)
        return value

    def until(self, condition, route, *names, **options):
        """Keeps and returns the first response that meets the condition."""
        seen = []

        def is_met():
            response = self.send(route, *names, **options)
            seen.append(response.text)
            return response.ok and condition(response.json())

        wait_for(f"{route} {names} at {self.url}", is_met, WAIT_S, lambda: seen[-1])
        self.responses[route].append(json.loads(seen[-1]))
        return self.responses[route][-1]

    def first_frame(self, route, *names, meanwhile=lambda: None, **query):
        with self.send(route, *names, stream=True, **query) as response:
            assert response.ok, f"{self.url} {route}: {response.text}"
            meanwhile()
            text = ""
            for chunk in chunks(response):
                text += chunk.decode()
                if frame := re.search(r'\{[^{}]*"Data"[^{}]*\}', text):
                    self.responses[route].append(json.loads(frame[0]))
                    return
        raise AssertionError(f"{self.url} {route}: no frame in {text!r}")

    def session(self, route, *names, **query):
        path = route.split()[1].format(*names)
        url = f"ws{self.url.removeprefix('http')}/v1/{path}?{urlencode(query)}"
        with connect(url, additional_headers={"X-Nomad-Token": self.token}, proxy=None) as socket:
            socket.send(json.dumps({"stdin": {"close": True}}))
            while True:
                self.responses[route].append(message := json.loads(socket.recv(WAIT_S)))
                if message.get("exited"):
                    return

    @contextmanager
    def events(self):
        """Keeps the events of what happens in the block."""
        route = "GET event/stream"

        def read():
            rest = b""
            for chunk in chunks(response):
                *lines, rest = (rest + chunk).split(b"\n")
                for batch in filter(None, map(json.loads, lines)):
                    self.responses[route].append(batch)
                    if any(event["Key"] == "last" for event in batch["Events"]):
                        return

        with self.send(route, namespace="*", stream=True) as response, ThreadPoolExecutor() as pool:
            assert response.ok, response.text
            reading = pool.submit(read)
            try:
                yield
            finally:
                self("PUT node/pools", body={"Name": "last"})
            reading.result()

    def parse(self, text):
        self("PUT jobs/parse", body={"JobHCL": text})
        return self("PUT jobs/parse", body={"JobHCL": text, "Canonicalize": True})

    def run(self, text):
        job = self.parse(text)
        self("PUT validate/job", body={"Job": job})
        self("PUT job/{}/plan", job["ID"], body={"Job": job, "Diff": True})
        return self("PUT jobs", body={"Job": job, "Submission": {"Source": text, "Format": "hcl2"}})

    def allocation(self, job, status="running", version=0):
        def matching(allocs):
            return [one for one in allocs if (one["ClientStatus"], one["JobVersion"]) == (status, version)]

        return matching(self.until(matching, "GET job/{}/allocations", job))[0]["ID"]


def job_file(
    name, script="exec sleep 600", *, job="", group="", task="", resources="memory = 32", shell="/bin/sh"
):
    return f"""
job "{name}" {{
  {job}
  group "g" {{
    {group}
    task "t" {{
      driver = "raw_exec"
      config {{
        command = "{shell}"
        args    = ["-c", "{script}"]
      }}
      resources {{
        cpu = 20
        {resources}
      }}
      {task}
    }}
  }}
}}"""


BATCH = 'type = "batch"\n'
ONE_RESTART = """
restart {
  attempts = 1
  delay    = "100ms"
  mode     = "fail"
}
"""
NO_RESCHEDULING = "reschedule {\n attempts = 0\n unlimited = false\n}\n"
SIBLING = """
task "sibling" {
  driver = "raw_exec"
  config {
    command = "/bin/sleep"
    args    = ["600"]
  }
  resources { memory = 32 }
}
"""
WEB_JOB = """
meta { team = "a" }
ui {
  description = "the shop"
  link {
    label = "home"
    url   = "http://shop.test"
  }
}
constraint {
  attribute = "${attr.kernel.name}"
  value     = "linux"
}
affinity {
  attribute = "${node.datacenter}"
  value     = "dc1"
}
spread {
  attribute = "${node.datacenter}"
  target "dc1" { percent = 100 }
}
update {
  canary           = 1
  min_healthy_time = "100ms"
  health_check     = "task_states"
}
"""
WEB_GROUP = """
network {
  port "http" {}
  port "fixed" { static = %d }
  dns { servers = ["127.0.0.1"] }
}
service {
  name     = "web"
  port     = "http"
  provider = "nomad"
  tags     = ["a"]
  check {
    type     = "http"
    path     = "/"
    interval = "1s"
    timeout  = "1s"
    header { Accept = ["*/*"] }
    check_restart { limit = 1000 }
  }
}
scaling {
  max = 3
  policy { cooldown = "1m" }
}
disconnect { lost_after = "1h" }
migrate { max_parallel = 1 }
ephemeral_disk { size = 150 }
task "first" {
  driver = "raw_exec"
  config { command = "/bin/true" }
  lifecycle { hook = "prestart" }
  resources { memory = 32 }
}
"""
WEB_TASK = """
env { A = "b" }
identity {
  env  = true
  file = true
}
identity {
  name = "other"
  aud  = ["other"]
  ttl  = "1h"
}
template {
  destination = "local/file"
  data        = "kept"
  change_mode = "script"
  change_script { command = "/bin/true" }
  wait {
    min = "1s"
    max = "2s"
  }
}
action "greet" {
  command = "/bin/sh"
  args    = ["-c", "echo out; echo err >&2; exit 3"]
}
"""
#: blocks whose tasks could not start here.
UNPLACED_GROUP = """
constraint {
  attribute = "${attr.kernel.name}"
  value     = "plan9"
}
network {
  mode = "bridge"
  port "health" {}
}
service {
  name = "meshed"
  port = "80"
  connect {
    sidecar_service {
      proxy {
        upstreams {
          destination_name = "db"
          local_bind_port  = 5432
        }
        expose {
          path {
            path            = "/health"
            protocol        = "http"
            local_path_port = 80
            listener_port   = "health"
          }
        }
      }
    }
  }
}
"""
#: only parsed: Nomad would write them to a Consul.
GATEWAYS = """
network { mode = "bridge" }
service {
  name = "entrance"
  connect {
    gateway {
      ingress {
        listener {
          port     = 8080
          protocol = "tcp"
          service { name = "meshed" }
        }
      }
    }
  }
}
service {
  name = "exit"
  connect {
    gateway {
      terminating {
        service { name = "db" }
      }
    }
  }
}
"""
UNPLACED_TASK = """
artifact { source = "http://files.test/a.tgz" }
vault { role = "reader" }
"""
GPU = """
device "nvidia/gpu" {
  constraint {
    attribute = "${device.attr.memory}"
    operator  = ">"
    value     = "1 GiB"
  }
}
"""
POLICY = """
namespace "default" {
  policy = "read"
  variables {
    path "*" { capabilities = ["read"] }
  }
}
host_volume "*" { policy = "read" }
node_pool "*" { policy = "read" }
node { policy = "read" }
agent { policy = "read" }
operator { policy = "read" }
quota { policy = "read" }
plugin { policy = "read" }
"""


def tour(api, storage, folder, port):
    """`storage`: for the CSI plugin; `folder`: may become a host volume; `port`: is free."""
    api.token = api("PUT acl/bootstrap")["SecretID"]
    node = api.until(lambda nodes: nodes and nodes[0]["Status"] == "ready", "GET nodes")[0]["ID"]
    with api.events():
        access(api)
        logins(api)
        scopes(api)
        variables(api)
        failures(api)
        launches(api)
        service(api, port)
        host_volumes(api, node, folder)
        csi(api, storage)
        lists(api, node)
        servers(api)
        nodes(api, node)


def access(api):
    policy = {"Name": "reader", "Rules": POLICY, "Description": "reads"}
    api("PUT acl/policy/{}", "reader", body=policy)
    of_job = {"Name": "of-job", "JobACL": {"Namespace": "default", "JobID": "web"}}
    api("PUT acl/policy/{}", "of-job", body=policy | of_job)
    api("GET acl/policies")
    api("GET acl/policy/{}", "reader")
    api("GET acl/policy/{}", "of-job")
    role = api("PUT acl/role", body={"Name": "readers", "Policies": [{"Name": "reader"}]})
    api("PUT acl/role/{}", role["ID"], body=role | {"Description": "read"})
    api("GET acl/roles")
    api("GET acl/role/{}", role["ID"])
    api("GET acl/role/name/{}", "readers")
    wanted = {"Name": "a", "Type": "client", "Policies": ["reader"]}
    api("PUT acl/token", body=wanted | {"Roles": [{"ID": role["ID"]}], "ExpirationTTL": "1h"})
    token = api("PUT acl/token", body=wanted)
    api("PUT acl/token/{}", token["AccessorID"], body=token | {"Name": "b"})
    api("GET acl/tokens")
    api("GET acl/token/{}", token["AccessorID"])
    api("GET acl/token/self", token=token["SecretID"])
    api("GET acl/policy/self", token=token["SecretID"])
    secret = api("PUT acl/token/onetime")["OneTimeToken"]["OneTimeSecretID"]
    api("PUT acl/token/onetime/exchange", body={"OneTimeSecretID": secret})
    api("DELETE acl/token/{}", token["AccessorID"])
    api("DELETE acl/role/{}", role["ID"])
    api("DELETE acl/policy/{}", "of-job")


@contextmanager
def identity_provider():
    """Gives a provider that is served over HTTP, and its URL."""
    provider = Provider()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            form = dict(parse_qsl(self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()))
            status, body = asyncio.run(provider.exchange(self.path, "", self.headers["Authorization"], form))
            if self.path == "/keys":
                # Nomad does not skip the unusable keys before the last one
                body = json.dumps({"keys": json.loads(body)["keys"][-1:]}).encode()
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(body)

        do_POST = do_GET

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        issuer = provider.document["issuer"]
        provider.document = {key: value.replace(issuer, url) for key, value in provider.document.items()}
        threading.Thread(target=server.serve_forever).start()
        try:
            yield provider, url
        finally:
            server.shutdown()


def logins(api):
    async def signed():
        return provider.sign(iat=int(time.time()))

    with identity_provider() as (provider, url):
        common = {"TokenLocality": "local", "MaxTokenTTL": "1h"}
        checks = {"SigningAlgs": ["ES256"], "BoundAudiences": ["encamp"], "ClaimMappings": {"sub": "user"}}
        of_jwt = checks | {"JWTValidationPubKeys": [provider.pem]}
        of_oidc = checks | {
            "OIDCDiscoveryURL": url,
            "AllowedRedirectURIs": [REDIRECT],
            "OIDCEnablePKCE": True,
        }
        of_oidc |= {"OIDCClientID": "encamp", "OIDCClientSecret": "hunter2"}
        for name, config in (("JWT", of_jwt), ("OIDC", of_oidc)):
            method = common | {"Name": name, "Type": name, "Config": config}
            api("PUT acl/auth-method", body=method)
            api("PUT acl/auth-method/{}", name, body=method | {"MaxTokenTTL": "2h"})
            api("GET acl/auth-method/{}", name)
            binding = {"AuthMethod": name, "BindType": "policy", "BindName": "reader"}
            rule = api("PUT acl/binding-rule", body=binding)
        api("PUT acl/login", body={"AuthMethodName": "JWT", "LoginToken": asyncio.run(signed())})
        login = {"AuthMethodName": "OIDC", "RedirectURI": REDIRECT, "ClientNonce": "once"}
        visit = provider.visit(
            api("PUT acl/oidc/auth-url", body=login)["AuthURL"], iss=url, iat=int(time.time())
        )
        api("PUT acl/oidc/complete-auth", body=login | {"State": visit["state"], "Code": visit["code"]})
    api("GET acl/auth-methods")
    api("PUT acl/binding-rule/{}", rule["ID"], body=rule | {"Description": "all"})
    api("GET acl/binding-rules")
    api("GET acl/binding-rule/{}", rule["ID"])
    api("DELETE acl/binding-rule/{}", rule["ID"])
    api("DELETE acl/auth-method/{}", "OIDC")


def scopes(api):
    api("PUT namespace", body={"Name": "team"})
    limits = {"Capabilities": {"EnabledTaskDrivers": ["raw_exec"]}, "Meta": {"a": "b"}}
    api("PUT namespace/{}", "team", body={"Name": "team"} | limits)
    api("GET namespaces")
    api("GET namespace/{}", "team")
    api("DELETE namespace/{}", "team")
    api("PUT node/pools", body={"Name": "gpu"})
    api("PUT node/pool/{}", "gpu", body={"Name": "gpu", "Meta": {"a": "b"}})
    api("GET node/pools")
    api("GET node/pool/{}", "gpu")
    api("DELETE node/pool/{}", "gpu")


def variables(api):
    api("PUT var/{}", "a/b", body={"Items": {"k": "v"}})
    api("PUT var/{}", "a/b", body={"Items": {"k": "w"}}, cas=1, status=409)
    api("GET var/{}", "a/b")
    lock = {"Items": {"k": "v"}, "Lock": {"TTL": "1m", "LockDelay": "1s"}}
    held = {"Lock": {"ID": api("PUT var/{}?lock-acquire", "lock", body=lock)["Lock"]["ID"]}}
    api("GET var/{}", "lock")
    api("GET vars")
    api("PUT var/{}?lock-renew", "lock", body=held)
    api("PUT var/{}?lock-release", "lock", body=held)
    api("DELETE var/{}", "a/b", status=204)


def failures(api):
    once_more = 'reschedule {\n attempts = 1\n delay = "5s"\n}\n'
    api.run(job_file("exits", "sleep 1; exit 3", job=BATCH, group=ONE_RESTART + once_more + SIBLING))
    api.run(job_file("lacks", job=BATCH, group=ONE_RESTART + NO_RESCHEDULING, shell="/missing"))
    download = 'artifact { source = "http://127.0.0.1:1/file" }'
    api.run(job_file("fetches", job=BATCH, group=ONE_RESTART + NO_RESCHEDULING, task=download))
    huge = job_file("huge", job=BATCH, resources="memory = 9000000")
    unplaced = job_file("unplaced", group=UNPLACED_GROUP, task=UNPLACED_TASK, resources=GPU)
    for text in (huge, unplaced, job_file("elsewhere", job='datacenters = ["moon"]')):
        evaluation = api.run(text)["EvalID"]
        api.until(lambda one: one.get("FailedTGAllocs"), "GET evaluation/{}", evaluation, related="true")
    for job in ("exits", "lacks", "fetches"):
        api("GET allocation/{}", api.allocation(job, "failed"))
    api.until(lambda allocs: len(allocs) == 2, "GET job/{}/allocations", "exits")
    for job in ("exits", "huge", "elsewhere"):
        api("GET job/{}/evaluations", job)
        api("GET job/{}/summary", job)
    api("GET job/{}", "unplaced")
    api.parse(job_file("gateways", group=GATEWAYS))
    invalid = api.parse(huge) | {"Priority": 1000}
    api("PUT validate/job", body={"Job": invalid})


def launches(api):
    api.run(job_file("nightly", "true", job=BATCH + 'periodic { crons = ["0 3 1 1 *"] }'))
    api("PUT job/{}/periodic/force", "nightly")
    asked = BATCH + 'parameterized { meta_optional = ["a"] }'
    api.run(job_file("asked", "true", job=asked, task='dispatch_payload { file = "input" }'))
    api("PUT job/{}/dispatch/payload", "asked", body=b"raw")
    child = api("PUT job/{}/dispatch", "asked", body={"Meta": {"a": "b"}, "Payload": "YQ=="})[
        "DispatchedJobID"
    ]
    api("GET allocation/{}", api.allocation(child, "complete"))
    api.run(job_file("everywhere", job='type = "system"'))
    for job in ("nightly", "asked", child, "everywhere"):
        api("GET job/{}", job)
        api("GET job/{}/summary", job)


def service(api, port):
    def web(word):
        script = f"trap : HUP; echo {word}; while :; do sleep 1; done"
        return job_file("web", script, job=WEB_JOB, group=WEB_GROUP % port, task=WEB_TASK)

    evaluation = api.run(web("one"))["EvalID"]
    alloc = api.allocation("web")
    api.until(lambda one: one and one["Status"] == "successful", "GET job/{}/deployment", "web")
    api("GET evaluation/{}/allocations", evaluation)
    tasks(api, alloc)
    for route in ("", "/actions", "/services", "/summary", "/deployments"):
        api(f"GET job/{{}}{route}", "web")
    api("GET job/{}/submission", "web", version=0)
    api("GET allocation/{}/services", alloc)
    api("GET services")
    instance = api("GET service/{}", "web", all="")[0]
    api("DELETE service/{}/{}", "web", instance["ID"])
    api("GET scaling/policy/{}", api("GET scaling/policies")[0]["ID"])
    api("PUT job/{}/scale", "web", body={"Target": {"Group": "g"}, "Message": "fine", "Meta": {"a": "b"}})
    api("PUT job/{}/scale", "web", body={"Target": {"Group": "g"}, "Count": 1})
    api("GET job/{}/scale", "web")
    api("PUT job/{}/versions/{}/tag", "web", "good", body={"Version": 0, "Description": "works"})
    api("PUT job/{}/stable", "web", body={"JobID": "web", "JobVersion": 0, "Stable": True})
    api("PUT job/{}/evaluate", "web", body={"JobID": "web"})
    api("PUT job/{}/plan", "web", body={"Job": api.parse(web("two")), "Diff": True})
    api("GET job/{}/versions", "web", diffs="true")
    api("GET job/{}/versions", "web")
    api("DELETE job/{}/versions/{}/tag", "web", "good")
    api("PUT allocation/{}/stop", alloc)
    api.until(lambda one: one["ClientStatus"] == "complete", "GET allocation/{}", alloc)
    deployments(api)


def tasks(api, alloc):
    api.until(lambda usage: usage["Tasks"].get("t"), "GET client/allocation/{}/stats", alloc)
    for route in ("GET client/allocation/{}/checks", "GET allocation/{}/checks"):
        api.until(
            lambda checks: checks and all(one["Status"] == "failure" for one in checks.values()), route, alloc
        )
    api("GET client/fs/ls/{}", alloc, path="t/local")
    api("GET client/fs/stat/{}", alloc, path="t/local/file")
    api("GET client/fs/cat/{}", alloc, path="t/local/file")
    api("GET client/fs/readat/{}", alloc, path="t/local/file", offset=1, limit=2)
    api.first_frame("GET client/fs/stream/{}", alloc, path="t/local/file")
    api.first_frame("GET client/fs/logs/{}", alloc, task="t", type="stdout", follow="true")
    command = json.dumps(["/bin/sh", "-c", "echo out; echo err >&2; exit 3"])
    api.session("WEBSOCKET client/allocation/{}/exec", alloc, task="t", command=command, tty="false")
    api.session(
        "WEBSOCKET job/{}/action", "web", allocID=alloc, task="t", group="g", action="greet", tty="false"
    )
    api("PUT client/allocation/{}/signal", alloc, body={"Task": "t", "Signal": "SIGHUP"})
    api("PUT client/allocation/{}/restart", alloc, body={"TaskName": "t"})

    def is_back(one):
        return one["TaskStates"]["t"]["Restarts"] and one["TaskStates"]["t"]["State"] == "running"

    api.until(is_back, "GET allocation/{}", alloc)


def deployments(api):
    def deploy(version):
        by_hand = 'update {\n canary = 1\n health_check = "manual"\n auto_revert = true\n}'
        job = api.parse(job_file("canary", f"exec sleep 60{version}", job=by_hand))
        api("PUT job/{}", "canary", body={"Job": job})
        alloc = api.allocation("canary", version=version)
        return {"DeploymentID": api("GET job/{}/deployment", "canary")["ID"]}, alloc

    def change(verb, **body):
        api(f"PUT deployment/{verb}/{{}}", deployment["DeploymentID"], body=deployment | body)

    for version in (0, 1):
        deployment, alloc = deploy(version)
        change("pause", Pause=True)
        change("pause", Pause=False)
        change("allocation-health", HealthyAllocationIDs=[alloc])
        api("GET deployment/allocations/{}", deployment["DeploymentID"])
        if version:
            change("promote", All=True)
        api.until(lambda one: one["Status"] == "successful", "GET deployment/{}", deployment["DeploymentID"])
    deployment, _ = deploy(2)
    api("GET jobs/statuses")
    change("fail")
    api("PUT job/{}/revert", "canary", body={"JobID": "canary", "JobVersion": 0})
    api("GET job/{}/versions", "canary", diffs="true")
    api("DELETE job/{}", "canary")
    api("DELETE job/{}", "canary", purge="true")


def host_volumes(api, node, folder):
    modes = [{"AccessMode": "single-node-writer", "AttachmentMode": "file-system"}]
    common = {"Namespace": "default", "NodeID": node, "RequestedCapabilities": modes}
    made = api("PUT volume/host/create", body={"Volume": common | {"Name": "made", "PluginID": "mkdir"}})
    known = api("PUT volume/host/register", body={"Volume": common | {"Name": "known", "HostPath": folder}})
    volume = made["Volume"]["ID"]
    api.until(lambda one: one["State"] == "ready", "GET volume/host/{}", volume)
    sticky = 'volume "v" {\n type = "host"\n source = "made"\n sticky = true\n}'
    api.run(job_file("keeps", group=sticky))
    api.allocation("keeps")
    api("GET job/{}", "keeps")
    api("GET volume/host/{}", volume)
    api("GET volumes", type="host")
    api("DELETE volumes/claim/{}", api("GET volumes/claims")[0]["ID"])
    api("DELETE volume/host/{}", known["Volume"]["ID"], force="true")


def csi(api, storage):
    def volume(name, **more):
        modes = [{"AccessMode": "single-node-writer", "AttachmentMode": "file-system"}]
        common = {"PluginID": "strict", "RequestedCapabilities": modes, "Secrets": {"password": PASSWORD}}
        return {"Volumes": [common | {"ID": name, "Name": name, "Namespace": "default"} | more]}

    api.run(storage.plugin_job(ZONE="a").replace('update { min_healthy_time = "10ms" }', ""))
    api.until(lambda one: one["NodesHealthy"] and one["ControllersHealthy"], "GET plugin/csi/{}", "strict")
    api("GET plugins", type="csi")
    api("GET job/{}", "monolith")
    zone = {"RequestedTopologies": {"Required": [{"Segments": {"zone": "a"}}]}}
    api("PUT volume/csi/{}/create", "data", body=volume("data", MountOptions={"FSType": "ext4"}, **zone))
    api("PUT volume/csi/{}/create", "spare", body=volume("spare"))
    existing = volume("spare", ExternalID="vol-spare", Context={"share": "vol-spare"})
    for route in ("PUT volume/csi/{}", "PUT volumes"):
        api("DELETE volume/csi/{}", "spare")
        api(route, "spare", body=existing, type="csi")
    api("DELETE volume/csi/{}/delete", "spare")
    # Nomad gives no CSI volume to raw_exec, so the job has no allocation
    api.run(user_job(group="count = 0", volume='mount_options { fs_type = "ext4" }'))
    api("GET job/{}", "db")
    api("GET volume/csi/{}", "data")
    api("GET volumes", type="csi")


def lists(api, node):
    for route in ("jobs", "jobs/statuses", "allocations", "evaluations", "evaluations/count", "deployments"):
        api(f"GET {route}")
    api("GET jobs", meta="true")
    api("PUT jobs/statuses", body={"Jobs": [{"ID": "web", "Namespace": "default"}]})
    api("GET allocations", resources="true")
    api("GET nodes", resources="true", os="true")
    api("GET node/pool/{}/jobs", "default")
    api("GET node/pool/{}/nodes", "default")
    api("GET node/{}/allocations", node)
    api("PUT search", body={"Prefix": "", "Context": "all"})
    api("PUT search/fuzzy", body={"Text": "we", "Context": "all"})


def servers(api):
    for route in ("status/peers", "status/leader", "regions", "agent/health", "agent/self", "agent/servers"):
        api(f"GET {route}")
    api("GET agent/schedulers/config")
    api("GET metrics", format="json")
    api("GET /.well-known/jwks.json")
    api("GET /.well-known/openid-configuration")
    api("GET operator/license", status=204)
    api.first_frame("GET agent/monitor", log_level="debug", meanwhile=lambda: api.run(job_file("logged")))
    member = api("GET agent/members")["Members"][0]
    api("PUT agent/join", address=f"{member['Addr']}:{member['Port']}")
    api("PUT agent/force-leave", node="gone")
    api("PUT agent/keyring/{}", "install", body={"Key": GOSSIP_KEY})
    api("GET agent/keyring/{}", "list")
    server = api("GET operator/raft/configuration")["Servers"][0]
    api("PUT operator/raft/transfer-leadership", id=server["ID"])
    api.until(lambda health: health["Healthy"], "GET operator/autopilot/health")
    api("PUT operator/autopilot/configuration", body=api("GET operator/autopilot/configuration"))
    scheduler = api("GET operator/scheduler/configuration")["SchedulerConfig"]
    api("PUT operator/scheduler/configuration", body=scheduler)
    unused = api("PUT operator/keyring/rotate")["Key"]["KeyID"]
    api("PUT operator/keyring/rotate")
    api("GET operator/keyring/keys")
    api.until(lambda _: True, "DELETE operator/keyring/key/{}", unused, force="true")
    api("PUT system/reconcile/summaries")


def nodes(api, node):
    api.until(lambda usage: usage["CPU"], "GET client/stats")
    api("PUT client/metadata", body={"Meta": {"rack": "1"}})
    api("GET client/metadata")
    api("PUT node/{}/evaluate", node)
    api("PUT node/{}/eligibility", node, body={"Eligibility": "ineligible"})
    api("GET node/{}", node)
    api("PUT node/{}/drain", node, body={"DrainSpec": {"Deadline": 600 * 10**9}, "Meta": {"why": "tour"}})
    api("GET node/{}", node)
    api("GET nodes")
    api("PUT node/{}/drain", node, body={"DrainSpec": {"Deadline": -1}})
    api.until(lambda one: not one["DrainStrategy"], "GET node/{}", node)
    api("GET node/{}/allocations", node)
    api("GET client/gc")
    api("PUT system/gc")
    api("PUT node/{}/purge", node)

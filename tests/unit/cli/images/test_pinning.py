"""Which image a submission pins, with made-up nodes and a made-up registry."""

from contextlib import ExitStack, nullcontext
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from daemon.api.pins import ImageHost, ImageHostsResponse, ImageProgress, TaskImage
from daemon.cli.images.pinning import Pinner
from daemon.cli.images.shipment import Shipment
from daemon.model.base import encode
from daemon.model.errors import InvalidInput, Unavailable
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.networking.route import Route
from daemon.model.networking.service import Service
from daemon.model.releases.pins import ImagePin

RUN, PULL = {}, {"pulls": True}


def pin(content, **more):
    digest = "" if content.startswith("by hand") else f"sha256:{content}"
    return ImagePin(image="db:1", contents={"amd64": content}, digest=digest, **more)


class Cluster:
    """`tags`: what each node has under the name; a missing node is away. `running`: by allocation."""

    def __init__(self, tags, registry=None, running=None):
        self.tags, self.registry, self.running = tags, registry, running
        self.warnings = []
        self.fetched = []
        self.console = SimpleNamespace(warn=self.warnings.append)

    def stream(self, operation, *, node_id, wish, **request):
        if node_id not in self.tags:
            raise Unavailable("it is not connected")
        frame = encode(self.answer(node_id, wish))
        return nullcontext(SimpleNamespace(recv=lambda timeout_s: frame))

    def answer(self, node, wish):
        if wish.pin is not None:
            self.fetched.append(node)
            return ImageProgress(pin=wish.pin)
        if wish.alloc_id:
            return ImageProgress(pin=pin(self.running[wish.alloc_id], was_running=True))
        if wish.policy == "always" or (wish.policy == "missing" and not self.tags[node]):
            if self.registry is None:
                return ImageProgress(problem="the registry refuses")
            self.tags[node] = self.registry
        return (
            ImageProgress(pin=pin(self.tags[node], node_id=node))
            if self.tags[node]
            else ImageProgress(problem="none")
        )

    def submit(self, rules, policy="missing", hosts="ab", **known):
        task = Task(name="db", driver="docker", config={"image": "db:1", "pull_policy": policy})
        job = Job(id="shop", task_groups=(TaskGroup(name="db", tasks=(task,)),))
        listed = tuple(ImageHost(id=name, name=name, arch="amd64") for name in hosts)
        image = TaskImage(group="db", task="db", hosts=listed, **known)
        return Pinner(self, job, **rules).pin([image], {}).tasks[0].image_pin


@pytest.mark.parametrize(
    ("rules", "policy", "pinned_on", "expected"),
    [
        (RUN, "missing", "a", "pinned"),
        (RUN, "missing", "b", "pinned"),
        (RUN, "never", "b", "pulled by somebody"),
        (RUN, "always", "a", "newest"),
        (PULL, "missing", "a", "newest"),
        (PULL, "never", "b", "pulled by somebody"),
    ],
)
def test_a_pin_changes_only_where_the_command_or_the_file_asks_for_it(rules, policy, pinned_on, expected):
    cluster = Cluster({"a": "pulled by somebody"}, registry="newest")
    chosen = cluster.submit(rules, policy, "a", pin=pin("pinned", node_id=pinned_on), running_hosts=1)
    assert chosen.contents == {"amd64": expected}
    assert bool(cluster.warnings) == (expected == "pinned")


def test_a_node_that_has_lost_the_name_pulls_nothing_newer():
    cluster = Cluster({"a": None}, registry="newest")
    assert cluster.submit(RUN, pin=pin("pinned", node_id="a"), running_hosts=1) == pin("pinned", node_id="a")


@pytest.mark.parametrize(
    ("running", "expected"), [("old old", pin("old", was_running=True)), ("old new", None)]
)
def test_a_task_without_a_pin_gets_what_all_its_containers_run(running, expected):
    cluster = Cluster({"a": "new", "b": "new"}, "new", dict(zip("xy", running.split(), strict=True)))
    containers = (("a", "x"), ("b", "y"))
    assert cluster.submit(RUN, is_unpinned=True, containers=containers, running_hosts=2) == expected
    assert "-pull" in cluster.warnings[0]


def test_all_nodes_of_a_job_get_its_new_image_first_unless_they_are_away():
    cluster = Cluster({"b": "old", "c": "old"}, registry="new")
    assert cluster.submit(PULL, hosts="abcd", pin=pin("old"), running_hosts=3).contents == {"amd64": "new"}
    assert cluster.fetched == ["c"] and "not pulled ahead" in cluster.warnings[0]


def test_an_image_that_was_loaded_by_hand_is_pinned_only_if_the_nodes_agree():
    assert Cluster({"a": None, "b": "by hand"}).submit(RUN) == pin("by hand", node_id="b")
    cluster = Cluster({"a": "by hand 1", "b": "by hand 2"})
    with pytest.raises(InvalidInput, match="encamp image push db:1"):
        cluster.submit(RUN)
    assert cluster.submit(RUN, is_unpinned=True) is None and "encamp image push db:1" in cluster.warnings[0]


def test_a_missing_image_stops_a_submission():
    cluster = Cluster({"a": None, "b": None})
    for running_hosts in (0, 1):
        with pytest.raises(InvalidInput, match="not available: on node a: the registry refuses"):
            cluster.submit(RUN, running_hosts=running_hosts)
    with pytest.raises(InvalidInput, match="not connected"):
        Cluster({}).submit(PULL, pin=replace(pin("old"), node_id="a"), running_hosts=1)


@pytest.mark.parametrize(
    ("count", "routes", "known", "is_fetched"),
    [
        (1, 1, {"running_hosts": 1}, True),
        (1, 1, {"running_hosts": 1, "is_unpinned": True}, False),
        (1, 1, {}, False),
        (2, 1, {"running_hosts": 1}, False),
        (1, 0, {"running_hosts": 1}, False),
    ],
)
def test_a_routes_only_instance_has_its_new_image_first_also_without_a_pin(count, routes, known, is_fetched):
    task = Task(name="web", driver="docker", config={"image": "web:2"})
    service = Service(name="web", routes=(Route(host="shop.example.com"),) * routes)
    job = Job(
        id="shop", task_groups=(TaskGroup(name="web", count=count, tasks=(task,), services=(service,)),)
    )
    image = TaskImage(
        group="web", task="web", hosts=(ImageHost(id="a", name="a"), ImageHost(id="b")), **known
    )
    cluster = Cluster({"a": None, "b": None})
    cluster.within = lambda _: cluster
    cluster.call = lambda *_, **__: ImageHostsResponse(tasks=(image,))
    shipment = Shipment(cluster, job, ExitStack(), lambda: None, pulls=False)
    with pytest.raises(InvalidInput, match="was not updated") if is_fetched else nullcontext():
        shipment.fetch_for_routes(job)
    cluster.registry = "new"
    shipment.fetch_for_routes(job)
    assert cluster.tags == {"a": "new" if is_fetched else None, "b": None}

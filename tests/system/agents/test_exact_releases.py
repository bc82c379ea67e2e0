"""Whatever happens to names, engines and nodes, a container has the content that its version was submitted with."""

import random
from contextlib import closing

import pytest

from tests.support.banks import bank
from tests.support.engine import api
from tests.support.harness import wait_for
from tests.support.images import ensure_busybox
from tests.support.shipping import IDLE, REGISTRY, make_site

__all__ = ["make_site"]
pytestmark = [pytest.mark.root, pytest.mark.docker, pytest.mark.timeout(900)]

DATABASE = f"{REGISTRY}/db:latest"
BASE = f"{REGISTRY}/base:latest"
SERVICES = {"web": IDLE | {"build": "."}, "db": IDLE | {"image": DATABASE, "volumes": ["data:/data"]}}


class History:
    """Performs operations, and notes what the user has asked each version to run."""

    def __init__(self, site, rng, builds_on_node):
        self.site = site
        self.rng = rng
        self.builds_on_node = builds_on_node
        self.builder = site.engines["n1"] if builds_on_node else site.laptop
        self.edits = 0
        self.published = "db 0"
        self.expected = {}
        site.publish(DATABASE, self.published)
        site.publish(BASE, "base")

    @property
    def now(self):
        return self.expected[max(self.expected)]

    def edit(self):
        self.edits += 1
        here = {"x-encamp": {"node": "n1"}} if self.builds_on_node else {}
        self.site.write(f"code {self.edits}", SERVICES, volumes={"data": {}}, **here)
        (self.site.project / "Dockerfile").write_text(f"FROM {BASE}\nCOPY content /content\n")
        return f"code {self.edits}"

    def submit(self, *words, **contents):
        self.site.run(*words, engine=self.builder, reaches_loopback=self.rng.random() < 0.7)
        self.expected[self.site.version()] = (self.now if self.expected else {}) | contents

    def ship(self, *options, **contents):
        command = ("job", "run", "-build") if self.builds_on_node else ("deploy",)
        self.submit(*command, *options, ".", web=self.edit(), **contents)

    def ship_and_pull(self):
        self.ship("-pull", db=self.published)

    def build_without_shipping(self):
        self.builder.build("shop-web", "never shipped", self.site.project.parent / "try")

    def move_the_tag(self):
        self.published = f"db {self.rng.randrange(1, 10**6)}"
        self.site.publish(DATABASE, self.published)
        for engine in self.site.engines.values():
            engine.docker("pull", DATABASE)

    def crash(self):
        for engine in self.site.engines.values():
            for _, container in engine.containers():
                engine.docker("kill", container)

    def prune(self):
        for engine in self.site.engines.values():
            engine.docker("system", "prune", "--all", "--force")
        with closing(api(self.builder.endpoint)) as client:
            ensure_busybox(client)

    def stop_and_start(self):
        self.site.run("job", "stop", "shop")
        self.expected[self.site.version()] = self.now
        self.site.run("system", "gc")
        self.prune()
        self.submit("job", "start", "shop")

    def revert(self):
        versions = self.site.agent.json("job", "history", "-json", "shop")
        earlier = [job["Version"] for job in versions[1:] if not job["Stop"]]
        if earlier:
            chosen = self.rng.choice(earlier)
            self._go_back(("job", "revert", "shop", str(chosen)), self.expected[chosen])

    def roll_back(self):
        others = [contents for contents in self.expected.values() if contents != self.now]
        if others:
            self._go_back(("rollback", "-yes", "shop"), others[-1])

    def _go_back(self, words, contents):
        self.site.run(*words)
        self.expected[self.site.version()] = contents

    def move(self):
        if not self.builds_on_node:
            here = self.site.agent.running("shop")[0]["NodeName"]
            self.site.run("volume", "move", "shop-data", "n2" if here == "n1" else "n1")

    def check(self):
        def all_run():
            running = self.site.running()
            for group, version, content in running:
                assert content == self.expected[version][group], f"{group} in version {version}"
            return [(group, content) for group, _, content in running] == sorted(self.now.items())

        wait_for("both services", all_run, 90, lambda: self.site.run("job", "why", "shop", code=None))


STEPS = (
    "ship ship_and_pull build_without_shipping move_the_tag crash prune stop_and_start revert roll_back move"
)


@pytest.mark.parametrize("builds_on_node", bank([False], [True]))
@pytest.mark.parametrize("seed", bank([1], range(2, 7)))
def test_every_container_has_the_content_of_its_version(make_site, seed, builds_on_node):
    rng = random.Random(seed)
    history = History(make_site(1 if builds_on_node else 2), rng, builds_on_node)
    history.ship(db=history.published)
    steps = [*STEPS.split(), "crash", *rng.choices(STEPS.split(), k=0 if seed == 1 else 12)]
    rng.shuffle(steps)
    for step in ("move_the_tag", "ship", *steps):
        print(step)
        getattr(history, step)()
        history.check()

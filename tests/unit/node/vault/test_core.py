"""The timing of tokens and leases, against a model of Vault: in stories, and in a simulation from a seed."""

import random
from math import inf

import msgspec
import pytest

from daemon.node.vault.core import Action, Call, Core, Failure, Fetched, Lease, Record
from tests.support.banks import bank

CREDS, KV, CERT = (
    Call("secret", "db/creds/a"),
    Call("secret", "kv/a"),
    Call("secret", "pki/issue/a", (("a", "b"),)),
)


class World:
    """One task, its agent, and a Vault in which tokens and leases expire, and leases end with their token."""

    def __init__(self, seed=0, *, token=(60.0, inf), lease=(12.0, 40.0), renewable=True, may_expire=False):
        self.random, self.now = random.Random(seed), 1000.0
        self.token_life, self.lease_life, self.renewable, self.may_expire = (
            token,
            lease,
            renewable,
            may_expire,
        )
        #: id -> [issued, ends, token]
        self.leases = {}
        self.is_sealed = False
        self.forbidden = set()
        self.log = []
        self.core = Core(Record(needs_token=True), may_expire=may_expire)
        self.core.want("a", [CREDS, KV, CERT], is_complete=True)
        self.core.start(self.now)

    def times(self, action, call=None):
        return [at - 1000 for at, did, what in self.log if (did, what) == (action, call)]

    def is_alive(self, id_):
        return (
            id_ in self.leases
            and self.now < self.leases[id_][1]
            and (not self.leases[id_][2] or self.is_alive(self.leases[id_][2]))
        )

    @property
    def password(self):
        answer = self.core.answers(self.now).get(CREDS)
        return answer.text if answer else ""

    def restart_agent(self):
        self.core = Core(
            msgspec.msgpack.decode(msgspec.msgpack.encode(self.core.record), type=Record),
            may_expire=self.may_expire,
        )

    def run(self, seconds, check=lambda: None):
        until = self.now + seconds
        while (step := self.core.next(self.now)).due_s <= until:
            self.now = max(self.now, step.due_s)
            check()
            self.log.append((self.now, step.action, step.entry and step.entry.call))
            try:
                self._answer(step)
            except Failure as failure:
                self.core.failed(step, failure, self.now, self.random.random())
            assert len(self.log) < 50_000, "the core asks without a pause"
        self.now = until
        check()

    def _new(self, life, token=""):
        id_ = f"id-{len(self.leases)}"
        self.leases[id_] = [self.now, self.now + min(life), token]
        return Lease(id=id_, duration_s=min(life), is_renewable=self.renewable or bool(token))

    def _renew(self, id_, life):
        row = self.leases[id_]
        row[1] = min(self.now + life[0], row[0] + life[1])
        return int(row[1] - self.now + 1e-6)

    def _answer(self, step):
        core, entry, draw = self.core, step.entry, self.random.random()
        if self.is_sealed:
            raise Failure(503, "sealed")
        if step.action is Action.LOG_IN:
            return core.logged_in(self._new(self.token_life), self.now)
        token = core.record.token.id
        if not self.is_alive(token):
            raise Failure(403, "invalid token", is_token_gone=True)
        if step.action is Action.RENEW_TOKEN:
            return core.token_renewed(self._renew(token, self.token_life), self.now)
        if (step.action, entry.call) in self.forbidden:
            raise Failure(403, "forbidden")
        if step.action is Action.RENEW_LEASE:
            if not self.is_alive(entry.fetched.lease.id):
                raise Failure(400, "lease not found")
            return core.lease_renewed(
                entry, self._renew(entry.fetched.lease.id, self.lease_life), self.now, draw
            )
        lease = self._new(self.lease_life, token) if entry.call == CREDS else Lease()
        found = Fetched(
            text=lease.id or f"{self.now}", lease=lease, expires_in_s=1000.0 if entry.call == CERT else None
        )
        return core.fetched(entry, found, self.now, draw)


def test_each_kind_of_secret_is_fetched_again_in_its_own_time():
    world = World()
    world.run(1000)
    assert world.times(Action.LOG_IN) == [0] and world.times(Action.RENEW_TOKEN)[:3] == [30, 60, 90]
    first, second = world.times(Action.RENEW_LEASE, CREDS)[:2]
    assert first < 1 and 7 < second < 9.5
    assert 33 < world.times(Action.FETCH, CREDS)[1] < 39.5
    assert 255 <= world.times(Action.FETCH, KV)[1] <= 285
    assert 850 <= world.times(Action.FETCH, CERT)[1] <= 950


@pytest.mark.parametrize(
    ("found", "low", "high"),
    [
        (Fetched(text="a", lease=Lease(duration_s=100)), 85, 95),
        (Fetched(text="a", rotates_in_s=20), 21, 21),
        (Fetched(text="a", age_s=80, expires_in_s=20), 5, 15),
    ],
)
def test_secrets_that_are_not_renewed(found, low, high):
    core = Core(Record(needs_token=False))
    core.want("a", [KV], is_complete=True)
    for draw, wanted in ((0, low), (1, high)):
        core.fetched(core.next(0).entry, found, 0, draw)
        assert core.next(0).due_s == pytest.approx(wanted)


def test_a_new_token_fetches_the_leased_secrets_again_and_no_others():
    world = World(lease=(600.0, inf))
    world.run(10)
    world.leases[world.core.token(world.now)][1] = 0
    world.run(30)
    assert len(world.times(Action.LOG_IN)) == len(world.times(Action.FETCH, CREDS)) == 2
    assert world.times(Action.FETCH, CERT) == world.times(Action.FETCH, KV) == [0]
    assert world.is_alive(world.password)


@pytest.mark.parametrize("facts", [{"renewable": False}, {"may_expire": True}])
def test_a_token_that_is_not_renewed_expires_and_is_replaced_by_the_next_start(facts):
    world = World(**facts)
    world.run(500)
    assert world.times(Action.LOG_IN) == [0] and not world.times(Action.RENEW_TOKEN)
    assert "has expired" in world.core.answers(world.now)[CREDS].problem
    world.core.start(world.now)
    world.run(1)
    assert world.is_alive(world.core.token(world.now)) and world.is_alive(world.password)


def test_an_outage_keeps_all_secrets_and_a_refusal_only_those_that_were_issued():
    world = World(token=(10_000.0, inf))
    world.run(1)
    before, world.is_sealed = world.core.answers(world.now), True
    world.run(980)
    assert [world.core.answers(world.now)[each] == before[each] for each in (KV, CERT, CREDS)] == [
        True,
        True,
        False,
    ]
    assert max(
        b - a
        for a, b in zip(world.times(Action.FETCH, KV)[1:], world.times(Action.FETCH, KV)[2:], strict=False)
    ) == pytest.approx(60)
    world = World()
    world.run(1)
    world.forbidden = {(Action.FETCH, KV), (Action.FETCH, CERT), (Action.RENEW_LEASE, CREDS)}
    world.run(
        980,
        lambda: world.is_alive(world.password) or pytest.fail("a lease that cannot be renewed is replaced"),
    )
    assert [world.core.answers(world.now)[each].problem for each in (KV, CERT)] == ["forbidden", ""]


def test_a_lease_is_dropped_only_after_a_complete_render_without_it():
    world = World()
    world.run(1)
    password = world.password
    world.core.want("b", [CREDS], is_complete=True)
    world.core.want("a", [], is_complete=True)
    world.core.want("b", [], is_complete=False)
    assert world.password == password and list(world.core.answers(world.now)) == [CREDS]
    world.core.want("b", [], is_complete=True)
    assert world.core.answers(world.now) == {}


def random_world(seed):
    draw = random.Random(seed)
    token, lease = draw.choice([10.0, 60.0, 1800.0]), draw.choice([12.0, 60.0, 3600.0])
    return World(
        seed,
        token=(token, draw.choice([token, 2.5 * token, inf])),
        lease=(lease, draw.choice([lease, 3.3 * lease, inf])),
    )


@pytest.mark.parametrize("seed", bank(range(20), range(20, 1000)))
def test_restarts_of_the_agent_change_nothing_and_the_task_always_has_a_password_that_works(seed):
    world, twin, draw = random_world(seed), random_world(seed), random.Random(seed)

    def check():
        assert world.is_alive(world.core.token(world.now))
        assert world.is_alive(world.password) or world.times(Action.LOG_IN)[-1] == world.now - 1000

    for each in (world, twin):
        each.run(0)
    for _ in range(30):
        seconds = draw.expovariate(1 / 30)
        world.run(seconds, check)
        twin.run(seconds)
        world.restart_agent()
    assert world.log == twin.log


@pytest.mark.parametrize("seed", bank(range(20), range(20, 1000)))
def test_after_any_faults_all_works_again_within_the_longest_wait(seed):
    world, draw = random_world(seed), random.Random(seed)
    for _ in range(25):
        fault, seconds = draw.choice(["none", "seal", "revoke", "agent"]), draw.expovariate(1 / 100)
        world.is_sealed = fault == "seal"
        if fault == "revoke" and world.leases:
            draw.choice(list(world.leases.values())[-3:])[1] = 0
        if fault == "agent":
            world.now += seconds
            world.restart_agent()
        asked = len(world.log)
        world.run(seconds)
        assert len(world.log) - asked < 30 + 2 * seconds
    world.is_sealed = False
    world.run(181 + max(world.token_life[0] / 2, world.lease_life[0]))
    assert world.is_alive(world.core.token(world.now)) and world.is_alive(world.password)
    assert all(each.text for each in world.core.answers(world.now).values())

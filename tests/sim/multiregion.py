"""Jobs in two regions: a scenario with good and bad versions, and the rules that their rollouts must keep."""

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.releases.multiregion import ON_FAILURE, Multiregion, MultiregionRegion, MultiregionStrategy
from daemon.model.releases.rollout import Phase
from tests.sim.abroad import WEST, add_west
from tests.sim.jobs import FOR_EVER, make_job
from tests.sim.nodes import SimNode

_DEPLOYED = {Phase.BLOCKED, Phase.SUCCESSFUL}
_STARTED = "a region started a version"


def multiregion(cluster):
    """Versions arrive at any time, some of which cannot run in one region; the regions are parted for a while."""
    world, random = cluster.world, cluster.world.stream("multiregion")
    cut_s = random.uniform(10.0, 40.0)
    west = add_west(cluster, cut_s, cut_s + random.uniform(1.0, 18.0))
    world.later(1.0, SimNode(world, 9, [west.target], cluster.plan.node_size).boot)

    def submit(number, mark):
        bad = random.choice(("", "", "global", WEST))
        regions = [
            MultiregionRegion(name=name, meta={"lasts": "100ms" if name == bad else FOR_EVER})
            for name in random.sample(("global", WEST), 2)
        ]
        strategy = MultiregionStrategy(max_parallel=random.choice((1, 1, 0)), on_failure=ON_FAILURE[number])
        block = Multiregion(strategy=strategy, regions=tuple(regions))
        job = make_job(random, f"plain-everywhere{number}", mark)
        [group] = job.task_groups
        task = replace(group.tasks[0], config={"run_for": "${NOMAD_META_lasts}", "exit_code": 1})
        job = replace(job, task_groups=(replace(group, count=1, tasks=(task,)),), multiregion=block)
        cluster.users.submit(api.JobRegisterRequest(job=job))

    for number in range(len(ON_FAILURE)):
        for version in range(3):
            world.at(random.uniform(8.0, cluster.plan.virtual_s - 5), submit, number, f"m{number}.{version}")
    return (_STARTED,)


class RolloutRules:
    """Compares what each region does with all that the others have ever done."""

    def __init__(self, world):
        self.world = world
        #: (rollout, region) -> the phases that it has had.
        self.phases = {}
        #: (region, mark of a submission) -> its rollout and the index at which it was stored.
        self.stored = {}

    def check(self, region, state, changes):
        """No region starts out of turn or succeeds alone, and a submission is stored once."""
        for row in state.table("rollouts").values() if "rollouts" in changes.tables else ():
            if row.modify_index != changes.index:
                continue
            self.phases.setdefault((row.id, region), set()).add(row.phase)
            names, strategy = row.multiregion.names, row.multiregion.strategy
            had = {name: self.phases.get((row.id, name), set()) for name in names}
            where = f"entry {changes.index} of {region}: {row.job_id}"
            if row.phase is Phase.PENDING and not row.description:
                first = self.stored.setdefault((region, row.job.meta["mark"]), changes.index)
                if first != changes.index:
                    self.world.violated(f"{where} was stored twice")
            if row.phase is Phase.RUNNING:
                self.world.saw(_STARTED)
                enough = _DEPLOYED | ({Phase.FAILED} if strategy.on_failure == "fail_local" else set())
                if strategy.max_parallel and not all(
                    had[name] & enough for name in names[: names.index(region)]
                ):
                    self.world.violated(f"{where} started before its turn")
            if row.phase is Phase.SUCCESSFUL and not all(each & _DEPLOYED for each in had.values()):
                self.world.violated(f"{where} succeeded before all regions had deployed it")


def unfinished(leaders):
    """For regions at rest: a rollout has ended, or names the reason why it needs a person."""
    return [
        f"{row.job_id} is {row.phase} in {each.region}: {row.description}"
        for each in leaders
        if each.server is not None
        for row in each.state.table("rollouts").values()
        if row.is_open
        and "has failed" not in row.description
        and "submit the job again" not in row.description
    ]

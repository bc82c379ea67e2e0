"""Plans: the size of a run and what it is about."""

import msgspec

from tests.sim.scenarios import SCENARIOS


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    """One kind of run; the seed decides the rest."""

    servers: int = 3
    nodes: int = 5
    #: MHz and MB of each node; all jobs together want up to about 25,000 of both.
    node_size: int = 8000
    virtual_s: float = 120.0
    faults: int = 20
    operations: int = 200
    users: int = 5
    #: after the faults have ended, for everything to be as asked.
    recovery_s: float = 180.0
    #: name of a scenario of tests.sim.scenarios that happens besides, or instead of, what is drawn.
    scenario: str = ""


_MIXED = Plan(scenario="mixed", nodes=3, virtual_s=330.0, faults=0, operations=0, users=1, recovery_s=400.0)
_COMPOSE = Plan(scenario="compose", nodes=3, virtual_s=10.0, faults=0, operations=0, users=1)
#: scenarios that CI runs with fewer users and operations, as the plan NAME_light.
LIGHT = ("lost_quorum", "rolling_restart", "clock_jumps", "late_copies", "data_on_the_move")
#: a whole cluster is at least 120 virtual seconds, 3 servers, 5 nodes, 20 faults and 200 operations.
PLANS = {
    "cluster": Plan(),
    "alone": Plan(servers=1),
    "short": Plan(virtual_s=40.0, faults=8, operations=60),
    "tight": Plan(node_size=4000),
    **{name: Plan(scenario=name, faults=3) for name in SCENARIOS},
    **{f"{name}_light": Plan(scenario=name, faults=3, operations=60, users=2) for name in LIGHT},
    "mixed": _MIXED,
    # the same schedules at a fraction of the cost, without consensus and gossip
    "mixed_alone": msgspec.structs.replace(_MIXED, servers=1),
    "compose": _COMPOSE,
    "compose_alone": msgspec.structs.replace(_COMPOSE, servers=1, nodes=2),
    "catalog": Plan(scenario="catalog", faults=0, operations=0),
    "dependencies": Plan(scenario="dependencies", nodes=3, virtual_s=50.0, faults=6, operations=0),
    "multiregion": Plan(scenario="multiregion", nodes=2, virtual_s=60.0, faults=6, operations=0),
    "autoscaling": Plan(scenario="autoscaling", nodes=3, virtual_s=130.0, faults=8, operations=0),
    "ingress": Plan(scenario="ingress", nodes=3, virtual_s=60.0, faults=8, operations=0),
    "alerts": Plan(scenario="alerts", operations=60, recovery_s=400.0),
    "alerts_short": Plan(scenario="alerts", nodes=2, virtual_s=40.0, faults=6, operations=10),
    "quotas_short": Plan(scenario="quotas", virtual_s=24.0, faults=1, operations=50),
    "tokens_short": Plan(scenario="tokens", nodes=2, virtual_s=40.0, faults=6, operations=10),
    "csi_short": Plan(scenario="csi_volumes", nodes=3, virtual_s=50.0, faults=6, operations=0),
    "moving_volumes": Plan(scenario="moving_volumes", nodes=3, virtual_s=100.0, faults=8, operations=0),
    "rebalancing": Plan(scenario="rebalancing", nodes=4, virtual_s=70.0, faults=8, operations=30, users=1),
    "slow_restarts": Plan(scenario="slow_restarts", nodes=3, virtual_s=180.0, faults=0, operations=0),
    "late_returns": Plan(scenario="late_returns", nodes=3, virtual_s=240.0, faults=6, operations=0),
    "mass_loss": Plan(scenario="mass_loss", nodes=12, faults=0, operations=60),
    "servers_part_often": Plan(scenario="servers_part_often", virtual_s=200.0, faults=0, operations=10),
    "servers_fall_silent": Plan(scenario="servers_fall_silent", virtual_s=190.0, faults=0, operations=10),
    "a_majority_returns": Plan(scenario="a_majority_returns", virtual_s=600.0, faults=0, operations=10),
    "forgotten_leaders": Plan(scenario="forgotten_leaders", faults=0, operations=1500, users=25),
}

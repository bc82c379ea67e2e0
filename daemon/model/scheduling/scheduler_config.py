"""SchedulerConfig: settings of the schedulers that an operator can change at run time. Pure."""

from daemon.model.base import NS_PER_S, Wire

BINPACK = "binpack"
SPREAD = "spread"
ALGORITHMS = (BINPACK, SPREAD)

OFF = "off"
OBSERVE = "observe"
ON = "on"
QUARANTINE_MODES = (OFF, OBSERVE, ON)


class PreemptionConfig(Wire, frozen=True, kw_only=True):
    """Which types of jobs may preempt allocations with lower priority."""

    system_scheduler_enabled: bool = True
    sysbatch_scheduler_enabled: bool = False
    batch_scheduler_enabled: bool = False
    service_scheduler_enabled: bool = False


class QuarantineConfig(Wire, frozen=True, kw_only=True):
    """When a node takes no new work because the work of several jobs failed there."""

    #: off: failures are not counted; observe: suspicious nodes are only reported; on: they take no new work.
    mode: str = OBSERVE
    #: how many different jobs must have failed there.
    jobs: int = 3
    #: the largest share of a pool's nodes in quarantine at a time. One node is always allowed if the pool has at least
    #: three.
    share_percent: int = 10
    #: after this time a failure has half of its weight.
    half_life_ns: int = 30 * 60 * NS_PER_S


class SchedulerConfig(Wire, frozen=True, kw_only=True):
    """Settings of all schedulers. `scheduler_algorithm`: binpack or spread."""

    scheduler_algorithm: str = BINPACK
    preemption_config: PreemptionConfig = PreemptionConfig()
    #: whether tasks may use more memory than they reserve, up to their memory_max.
    memory_oversubscription_enabled: bool = True
    #: refuse to register, dispatch and scale jobs.
    reject_job_registration: bool = False
    #: evaluations wait; running work continues.
    pause_eval_broker: bool = False
    quarantine: QuarantineConfig = QuarantineConfig()
    #: the largest share of the nodes whose work is replaced within a minute after they vanished; 0: no limit.
    mass_loss_share_percent: int = 10
    create_index: int = 0
    modify_index: int = 0

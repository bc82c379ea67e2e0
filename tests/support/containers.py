"""What the container of a converted Compose service gets, without a cluster."""

from msgspec.structs import replace

from daemon.model.releases.recipes import Values, environment, spliced
from daemon.model.releases.task_variables import TaskVariables
from daemon.node.env.interpolate import Interpolator, NodeFacts


def container_of(job, name, **of_env_set):
    """Its `environment`, `config` and `check`. Each value is its own id here."""
    [task] = (task for task in job.tasks if task.name == name)
    given = next((given for given in job.enclosure.tasks if given.task == name), None)
    if given is not None:
        ids, set_ids = (
            {name: f"={value}" for name, value in values.items()} for values in (given.variables, of_env_set)
        )
        direct = {name: f"={value}" for name, value in given.values.items()}
        task = replace(task, encrypted_ids=direct, variables=TaskVariables(ids=ids, set_ids=set_ids))
    values = Values(task, lambda value_id: value_id[1:]).all()
    texts = Interpolator(values, NodeFacts(id="n", name="n"))
    checks = [[check.command, *check.args] for service in task.services for check in service.checks]
    return {
        "environment": texts.value(task.env) | environment(values),
        "config": spliced(texts.value(task.config)),
        "check": texts.value(checks[0]) if checks else None,
    }

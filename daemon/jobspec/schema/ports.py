"""Networks and ports. In the classic form, ports are in a task's resources; they are moved to the group. Pure.

Theory: a label that only one task uses keeps its name in the group. A label that two tasks use, or that the group has
already, becomes TASK_LABEL. The task still sees its own label (`Task.port_labels`).
"""

from collections import Counter

import msgspec

from daemon.jobspec.diagnostics import warning
from daemon.jobspec.schema.build import Builder, values_of
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.jobspec.schema.tables import NETWORK, PORT
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.resources import Network, Port


def _port(fields: Fields, label: str) -> Port:
    return Port(label=label, **values_of(PORT, fields))


def _split(ports: list[Port]) -> dict[str, tuple[Port, ...]]:
    return {
        "reserved_ports": tuple(each for each in ports if each.value),
        "dynamic_ports": tuple(each for each in ports if not each.value),
    }


def group_networks(fields: Fields, builder: Builder) -> tuple[Network, ...]:
    """The group's network, if it has one. More than one is an error."""
    blocks, reader = fields.blocks.get("network", []), builder.reader
    for extra in blocks[1:]:
        reader.report("a group can have only one network block", extra.range, "put all ports into one block")
    if not blocks:
        return ()
    ports = _split([_port(each, each.label) for each in _ports(blocks[0], reader)])
    # the name after "cni/" keeps its capitals
    kind, slash, name = (blocks[0].values.get("mode") or "host").partition("/")
    aliases = tuple(each.lower() for each in blocks[0].values.get("aliases", ()))
    return (builder.plain(NETWORK, blocks[0], mode=kind.lower() + slash + name, aliases=aliases, **ports),)


def _ports(network: Fields, reader: Reader) -> list[Fields]:
    """The port blocks. A repeated label is an error."""
    result: dict[str, Fields] = {}
    for port in network.blocks.get("port", []):
        if port.label in result:
            reader.report(f'the port "{port.label}" is given twice', port.range)
        result.setdefault(port.label, port)
    return list(result.values())


def move_task_ports(job: Job, fields: Fields, reader: Reader) -> Job:
    """The job with the classic ports of its tasks moved to the groups. One warning reports this."""
    groups: list[TaskGroup] = []
    moved: list[Fields] = []
    tasks = [source.blocks.get("task", []) for source in fields.blocks.get("group", [])]
    tasks += [[source] for source in fields.blocks.get("task", [])]
    for group, its_tasks in zip(job.task_groups, tasks, strict=True):
        groups.append(_move(group, its_tasks, reader, moved))
    if moved:
        reader.found.append(
            warning(
                "ports in the resources of a task are the classic form; they are moved to the group",
                moved[0].range,
                suggestion="write them in the group: network { port ... }",
            )
        )
    return msgspec.structs.replace(job, task_groups=tuple(groups))


def _classic_ports(task: Fields, reader: Reader, moved: list[Fields]) -> list[Fields]:
    resources = task.one("resources")
    networks = resources.blocks.get("network", []) if resources else []
    result: list[Fields] = []
    for network in networks:
        moved.append(network)
        result += _ports(network, reader)
    return result


def _move(group: TaskGroup, tasks: list[Fields], reader: Reader, moved: list[Fields]) -> TaskGroup:
    asked = [_classic_ports(task, reader, moved) for task in tasks]
    if not any(asked):
        return group
    network = group.networks[0] if group.networks else Network()
    held = [*network.reserved_ports, *network.dynamic_ports]
    uses = Counter(port.label for ports in asked for port in ports)
    uses.update(port.label for port in held)
    made: list[Port] = []
    finished: list[Task] = []
    for task, ports in zip(group.tasks, asked, strict=True):
        labels = {p.label: p.label if uses[p.label] == 1 else f"{task.name}_{p.label}" for p in ports}
        made += [_port(port, labels[port.label]) for port in ports]
        for port in ports:
            path = (f'group "{group.name}"', "network[0]", f'port "{labels[port.label]}"')
            reader.places.setdefault(path, reader.places[port.path])
        finished.append(msgspec.structs.replace(task, port_labels={**task.port_labels, **labels}))
    if network.mode != "host":
        place = moved[-1].range
        reader.report(f'ports need the network mode "host", the group has "{network.mode}"', place)
    merged = msgspec.structs.replace(network, **_split([*held, *made]))
    return msgspec.structs.replace(group, tasks=tuple(finished), networks=(merged,))

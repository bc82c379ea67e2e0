"""Builds a job: the blocks that need more than their declarations say. Pure.

Theory: a block may be in two places (job and group, or group and task). Then both are merged key by key: the inner
block wins over the outer one, and both win over the defaults of the job's type. `vault` and `secret` blocks are
inherited whole. The `check_restart` block, `task` and `on_update` of a service are the defaults of its checks.
"""

from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from daemon.jobspec.diagnostics import nearest, warning
from daemon.jobspec.schema import tables
from daemon.jobspec.schema.blocks import BlockDef
from daemon.jobspec.schema.build import Builder, values_of
from daemon.jobspec.schema.ports import group_networks, move_task_ports
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.model.defaults import default_reschedule, default_restart
from daemon.model.enums import JobType
from daemon.model.job import CSIPluginConfig, Job
from daemon.model.policies import DisconnectStrategy, ReschedulePolicy, RestartPolicy, UpdateStrategy
from daemon.model.security.credentials import Identity
from daemon.model.security.vault import Vault
from daemon.model.storage.host_paths import written_sources

SHORT_OPERATORS = ("version", "semver", "regexp", "set_contains", "set_contains_all", "set_contains_any")
#: older key of a group -> the key of the disconnect block that it sets.
_OLD_DISCONNECT = {
    "max_client_disconnect": "lost_after",
    "stop_after_client_disconnect": "stop_on_client_after",
}


def build_job(fields: Fields, reader: Reader) -> Job:
    """Build the job. It is not canonical yet."""
    return move_task_ports(_JobBuilder(reader, fields).job(), fields, reader)


def comparison(definition: BlockDef, fields: Fields, reader: Reader) -> Any:
    """A constraint or an affinity, in its long or its short form."""
    values, given = fields.values, values_of(definition, fields)
    short = [name for name in (*SHORT_OPERATORS, "distinct_hosts", "distinct_property") if name in values]
    for extra in short[1:] if "operator" not in values else short:
        summary = f'"{extra}" cannot be combined with another operator in the same block'
        reader.report(summary, reader.places[(*fields.path, extra)], "write two blocks")
        reader.broken.add(fields.path)
    if short and "operator" not in values:
        operand = given["operand"] = short[0]
        reader.places.setdefault((*fields.path, "value"), reader.places[(*fields.path, operand)])
        if operand == "distinct_property":
            given["l_target"] = values[operand]
        else:
            given["r_target"] = (
                str(values[operand]).lower() if operand == "distinct_hosts" else values[operand]
            )
    return definition.struct(**given)


def _merged(definition: BlockDef, *layers: Fields) -> Any:
    """The struct of a block that any of the enclosing blocks may have; None if none has it."""
    found = [each.one(definition.name) for each in layers]
    return definition.struct(**values_of(definition, *found)) if any(found) else None


class _JobBuilder(Builder):
    def __init__(self, reader: Reader, job: Fields) -> None:
        super().__init__(reader)
        self._job = job
        #: the group that is being built.
        self._group = job
        self._type = self._job_type()

    def build(self, definition: BlockDef, fields: Fields) -> Any:
        special = _SPECIAL.get(definition)
        return special(self, definition, fields) if special is not None else self.plain(definition, fields)

    def job(self) -> Job:
        fields = self._job
        groups = [*fields.blocks.get("group", []), *map(self._lone_task, fields.blocks.get("task", []))]
        job: Job = self.plain(
            tables.JOB,
            fields,
            id=fields.values.get("id", fields.label),
            name=fields.values.get("name", fields.label or fields.values.get("id", "")),
            type=self._type,
            task_groups=self.all(tables.GROUP, groups),
        )
        return job

    def _job_type(self) -> JobType:
        given = self._job.values.get("type", "service")
        if ("type",) in self.reader.broken:
            return JobType.SERVICE
        try:
            return JobType(given)
        except ValueError:
            advice = nearest(given, list(JobType)) or 'types: "service", "batch", "system", "sysbatch"'
            self.reader.report(f'"{given}" is not a type of job', self.reader.places["type",], advice)
            return JobType.SERVICE

    def _lone_task(self, task: Fields) -> Fields:
        """The group of a task that is directly in the job. The group has the task's name, and count 1."""
        group = Fields(task.path[:-1], task.range, list(task.labels), blocks={"task": [task]})
        self.reader.places.setdefault(group.path, task.range)
        return group

    def _warn_if_zero(self, fields: Fields, key: str) -> None:
        """Warn about a 0 that means "none" here, because in other places a 0 is refused."""
        if fields.values.get(key) == 0 and not self.reader.api:
            place = self.reader.places[(*fields.path, key)]
            summary = f'"{key}" of 0 is the same as not setting it'
            self.reader.found.append(warning(summary, place, suggestion="leave it out"))

    # Groups

    def group(self, definition: BlockDef, fields: Fields) -> Any:
        self._group = fields
        self._warn_if_zero(fields, "max_run_duration")
        # `count` and the `min` of a scaling block are each other's default
        scaling, count = fields.one("scaling"), fields.values.get("count")
        if count is None and fields.one("schedule"):
            count = 0
        elif count is None and "inputs" in fields.values:
            count = len(fields.values["inputs"])
        lowest = scaling.values.get("min", 1 if count is None else count) if scaling else 1
        group = self.plain(
            definition,
            fields,
            count=lowest if count is None else count,
            scaling=self.plain(tables.SCALING, scaling, min=lowest) if scaling else None,
            networks=group_networks(fields, self),
            restart_policy=self._restart(fields),
            reschedule_policy=self._reschedule(fields),
            update=self._update(fields),
            migrate=_merged(tables.MIGRATE, self._job, fields),
            disconnect=self._disconnect(fields),
        )
        # the JSON of the API spells out every default
        is_freed = fields.values.get("sticky_node") is False and not self.reader.api
        return replace(group, leaves_host_paths=True) if is_freed and written_sources(group) else group

    def _update(self, group: Fields) -> UpdateStrategy | None:
        """Only the deadlines that a file sets apply to a migration, and their values may be those of the defaults."""
        update: UpdateStrategy | None = _merged(tables.UPDATE, self._job, group)
        # the JSON of the API spells out every default
        if update is None or not group.values.get("once") or self.reader.api:
            return update
        given = values_of(tables.UPDATE, self._job.one("update"), group.one("update"))
        defaults = UpdateStrategy()
        if given.get("healthy_deadline_ns", defaults.healthy_deadline_ns) != defaults.healthy_deadline_ns:
            return update
        is_default_written = (
            "healthy_deadline_ns" in given
            or given.get("progress_deadline_ns") == defaults.progress_deadline_ns
        )
        return replace(update, has_written_deadline=True) if is_default_written else update

    def _restart(self, *layers: Fields) -> RestartPolicy:
        given = values_of(tables.RESTART, *(each.one("restart") for each in layers))
        return replace(default_restart(self._type), **given)

    def _reschedule(self, group: Fields) -> ReschedulePolicy | None:
        layers = self._job.one("reschedule"), group.one("reschedule")
        if not any(layers):
            return None
        given = values_of(tables.RESCHEDULE, *layers)
        base = default_reschedule(self._type) or ReschedulePolicy()
        if given.get("unlimited") and not base.unlimited:
            given = {"attempts": 0, "interval_ns": 0, **given}
        return replace(base, **given)

    def _disconnect(self, group: Fields) -> DisconnectStrategy | None:
        block = group.one("disconnect")
        given = values_of(tables.DISCONNECT, block)
        for old, new in _OLD_DISCONNECT.items():
            if old in group.values:
                if block is not None:
                    summary = f'"{old}" cannot be combined with a disconnect block'
                    self.reader.report(
                        summary, self.reader.places[(*group.path, old)], f"write {new} in the block"
                    )
                given[f"{new}_ns"] = group.values[old]
        return DisconnectStrategy(**given) if given or block is not None else None

    def volume(self, definition: BlockDef, fields: Fields) -> Any:
        is_free = fields.values.get("sticky") is False or fields.values.get("interchangeable", False)
        volume, options = self.plain(definition, fields, interchangeable=is_free), fields.one("mount_options")
        if options is None or volume.type == "csi" or not volume.mount_options.fs_type:
            return volume
        place = self.reader.places[(*options.path, "fs_type")]
        self.reader.found.append(
            warning('"fs_type" has no effect: a host volume is already formatted', place)
        )
        return replace(volume, mount_options=replace(volume.mount_options, fs_type=""))

    def periodic(self, definition: BlockDef, fields: Fields) -> Any:
        specs = fields.values.get("crons", ())
        if "cron" in fields.values:
            place = self.reader.places[(*fields.path, "cron")]
            if "crons" in fields.values:
                self.reader.report(
                    '"cron" and "crons" cannot be combined', place, "put all expressions into crons"
                )
            specs = (*specs, fields.values["cron"])
            self.reader.places.setdefault((*fields.path, "crons"), place)
        return self.plain(definition, fields, specs=specs)

    # Tasks

    def task(self, definition: BlockDef, fields: Fields) -> Any:
        layers = fields, self._group, self._job
        secrets: list[Fields] = []
        for layer in layers:
            names = {each.label for each in secrets}
            secrets += [each for each in layer.blocks.get("secret", []) if each.label not in names]
        vault = next(filter(None, (each.one("vault") for each in layers)), None)
        # in JSON, every key is spelled out
        is_opt_out = fields.values.get("fail_on_oom") is False and not self.reader.api
        return self.plain(
            definition,
            fields,
            tolerates_oom=is_opt_out or fields.values.get("tolerates_oom", False),
            restart_policy=self._restart(self._group, fields) if fields.one("restart") else None,
            secrets=self.all(tables.SECRET, secrets),
            vault=_vault(vault) if vault else None,
        )

    def resources(self, definition: BlockDef, fields: Fields) -> Any:
        self._warn_if_zero(fields, "cores")
        if fields.values.get("cores", 0) > 0 and "cpu" not in fields.values:
            # the node decides how many MHz the cores count for
            return self.plain(definition, fields, cpu=0)
        return self.plain(definition, fields)

    def task_scaling(self, definition: BlockDef, fields: Fields) -> Any:
        """The label is `cpu` in job files, and `vertical_cpu` in the HTTP API's JSON."""
        return self.plain(definition, fields, type=f"vertical_{fields.label.removeprefix('vertical_')}")

    def identity(self, definition: BlockDef, fields: Fields) -> Identity | None:
        """Nomad prints an identity for every task, which the task does not get: that one is left out."""
        identity: Identity = self.plain(definition, fields)
        return identity if identity.env or identity.file or identity.name != Identity().name else None

    def secret_config(self, definition: BlockDef, fields: Fields) -> Any:
        """An empty block is left out, as it is in stored jobs."""
        return self.plain(definition, fields) if any(fields.values.values()) else None

    def csi_plugin(self, definition: BlockDef, fields: Fields) -> CSIPluginConfig:
        """Nomad's clients send "" and 0 for what the file does not set."""
        return CSIPluginConfig(
            **{key: value for key, value in values_of(definition, fields).items() if value}
        )

    # Services

    def service(self, definition: BlockDef, fields: Fields) -> Any:
        # the API's JSON always has a provider, also where the file had none
        says_nomad = not self.reader.api and fields.values.get("provider") == "nomad"
        checks = tuple(self._check(each, fields) for each in fields.blocks.get("check", []))
        return self.plain(
            definition, fields, nomad_only=fields.values.get("nomad_only", says_nomad), checks=checks
        )

    def _check(self, fields: Fields, service: Fields) -> Any:
        restart = fields.one("check_restart") or service.one("check_restart")
        return self.plain(
            tables.CHECK,
            fields,
            header=self._header(fields),
            check_restart=self.plain(tables.CHECK_RESTART, restart) if restart else None,
            task_name=fields.values.get("task") or service.values.get("task", ""),
            **service.pick("on_update") | fields.pick("on_update"),
        )

    def _header(self, fields: Fields) -> dict[str, tuple[str, ...]]:
        """Values by name; each is a text or a list of texts."""
        value = fields.free.get("header")
        found: dict[str, tuple[str, ...]] = {}
        for name, each in (value.data if value is not None else {}).items():
            plain: Any = each.plain()
            texts = plain if isinstance(plain, list) else [plain]
            if all(isinstance(text, str) for text in texts):
                found[name] = tuple(texts)
            else:
                self.reader.report(
                    f'"{name}" in header: a value must be a string or a list of strings', each.range
                )
        return found

    def expose(self, definition: BlockDef, fields: Fields) -> Any:
        return self.plain(definition, fields) if fields.blocks.get("path") else None


def _vault(fields: Fields) -> Vault:
    vault = Vault(**{key: value for key, value in values_of(tables.VAULT, fields).items() if value != ""})
    return replace(vault, change_mode=vault.change_mode.lower())


_SPECIAL: dict[BlockDef, Callable[[_JobBuilder, BlockDef, Fields], Any]] = {
    tables.CONSTRAINT: lambda builder, definition, fields: comparison(definition, fields, builder.reader),
    tables.AFFINITY: lambda builder, definition, fields: comparison(definition, fields, builder.reader),
    tables.GROUP: _JobBuilder.group,
    tables.VOLUME: _JobBuilder.volume,
    tables.PERIODIC: _JobBuilder.periodic,
    tables.TASK: _JobBuilder.task,
    tables.RESOURCES: _JobBuilder.resources,
    tables.TASK_SCALING: _JobBuilder.task_scaling,
    tables.IDENTITY: _JobBuilder.identity,
    tables.SECRET_CONFIG: _JobBuilder.secret_config,
    tables.CSI_PLUGIN: _JobBuilder.csi_plugin,
    tables.SERVICE: _JobBuilder.service,
    tables.EXPOSE: _JobBuilder.expose,
}

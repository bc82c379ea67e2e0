"""The encrypted environment of a job: its page, and `encamp env set` and `unset`."""

from daemon.api.env import ENV_LIST, ENV_REVEAL, EnvEntry
from daemon.cli.terminal.text import clean
from daemon.model.errors import InvalidInput
from daemon.model.releases.env_overrides import check_name
from tui import run_page
from tui.actions import by_id, is_permitted
from tui.dialogs import Ask, AskSecret, Confirm, Menu
from tui.grid import Grid
from tui.host import Host
from tui.listings import HIDDEN, SecretsPage
from tui.services import job_of
from tui.tables import Row
from tui.targets import Target, named, qualified

#: the choice of no single service. A group's name has no slash.
_ALL = "/"


class EnvironmentPage(SecretsPage):
    """The audit log records each revelation, so the values are asked for only while one is shown."""

    def __init__(self, target: Target) -> None:
        subject = {"env": target["job"], "namespace": target["namespace"], "name": target["job"]}
        super().__init__(
            f"environment of {named(target)}", "environment", "encrypted values", self._entries, subject
        )

    async def _entries(self, app: Host) -> list[Row]:
        method = ENV_REVEAL if self._revealed else ENV_LIST
        answer = await app.runner.ask(method, self.subject["namespace"], job_id=self.subject["env"])
        return [*map(self._row, answer.entries)]

    def _row(self, entry: EnvEntry) -> Row:
        id_ = f"{entry.name} of {entry.group}"
        return {
            "id": id_,
            "name": entry.name,
            "group": entry.group,
            "is_override": entry.is_override,
            "origin": "env set" if entry.is_override else "file",
            "value": (entry.value or "") if id_ in self._revealed else HIDDEN,
        }

    def begin(self) -> None:
        """Hide the values again."""
        self._revealed = frozenset()
        super().begin()

    def _read_if_stale(self) -> None:
        if not self._revealed:
            super()._read_if_stale()

    def open_row(self, grid: Grid) -> None:
        """Whoever may set the values may see them."""
        if is_permitted(by_id("set_env"), self.app.frame, self.subject["namespace"]):
            super().open_row(grid)
        else:
            self.app.toast("revealing a value needs register-job, which your token lacks")


async def show(app: Host, target: Target) -> None:
    app.push_screen(EnvironmentPage(target))


async def add(app: Host, target: Target) -> None:
    name = await app.push_screen_wait(Ask(f"Set a variable of {named(target, 'env')}", "Its name", ""))
    if name:
        check_name(name.partition("=")[0])
        if "=" in name:
            raise InvalidInput("type only the name; the value is asked for next, and stays hidden")
        await _set(app, target, name)


async def edit(app: Host, target: Target) -> None:
    await _set(app, target, target["env_name"])


async def _choose_scope(app: Host, target: Target, name: str) -> str:
    """`JOB` or `JOB/GROUP`; "" if the user cancels."""
    job = await job_of(app, {"job": target["env"], "namespace": target["namespace"]})
    if len(job.task_groups) == 1:
        return job.id
    choices = [(_ALL, "those with an env_file; all, if none has one")]
    choices += [(group.name, f"only {clean(group.name)}") for group in job.task_groups]
    group = await app.push_screen_wait(Menu(f"Which services get {clean(name)}?", choices))
    return job.id if group == _ALL else group and f"{job.id}/{group}"


async def _set(app: Host, target: Target, name: str) -> None:
    scope = await _choose_scope(app, target, name)
    value = await app.push_screen_wait(AskSecret(f"The new value of {clean(name)}")) if scope else None
    if value is None:
        return
    question = (
        f"Set {clean(name)} for {qualified(scope, target['namespace'])}{'' if value else ' to an empty value'}?\n\n"
        "The services that get it are replaced. If they fail with it, the old value returns."
    )
    if await app.push_screen_wait(Confirm(question)):
        run_page.show(
            app, ("env", "set", "--", scope, name if value else f"{name}="), target["namespace"], value
        )


async def unset(app: Host, target: Target) -> None:
    name = target["env_override"]
    job = await job_of(app, {"job": target["env"], "namespace": target["namespace"]})
    is_own = any(
        (override.name, override.group) == (name, target["env_group"]) for override in job.env_overrides
    )
    scope = f"{job.id}/{target['env_group']}" if is_own else job.id
    question = (
        f"Unset {clean(name)} for {qualified(scope, job.namespace)}?\n\n"
        "The services that have it are replaced. Where the job's file has a value, that applies again."
    )
    if await app.push_screen_wait(Confirm(question)):
        run_page.show(app, ("env", "unset", "--", scope, name), job.namespace)

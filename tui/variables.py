"""Creates, changes and deletes variables.

Theory: each change reads the variable before its first dialog, and is written only if the variable still has that
index. So it never undoes what somebody else has written meanwhile. The values go into one call, and into no command.
"""

from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from daemon.api.jobs import JOB_GET
from daemon.api.namespaces import NAMESPACE_LIST
from daemon.api.operation import Operation
from daemon.api.variables import VARIABLE_DELETE, VARIABLE_GET, VARIABLE_PUT
from daemon.cli.terminal.text import clean
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied
from daemon.model.security.variable import Variable, check_path
from tui.dialogs import Ask, AskSecret, Confirm
from tui.host import Host
from tui.page_view import PageView
from tui.services import one_of
from tui.targets import Target, qualified


def _name(variable: Variable) -> str:
    return qualified(variable.path, variable.namespace)


async def _read(app: Host, target: Target) -> Variable:
    answer = await app.runner.ask(
        VARIABLE_GET, target["namespace"], path=target["variable"], allow_stale=False
    )
    if answer.variable is None:
        raise NotFound(f"variable {target['variable']} no longer exists")
    return answer.variable


async def _write(
    app: Host, question: str, method: Operation[Any, Any], variable: Variable, **fields: Any
) -> None:
    if not await app.push_screen_wait(Confirm(question)):
        return
    try:
        with app.runs.action(f"a change of {_name(variable)}"):
            await app.runner.ask(
                method, variable.namespace, path=variable.path, check_index=variable.modify_index, **fields
            )
    except Conflict as error:
        raise Conflict(f"nothing was changed: {error}") from None
    finally:
        if isinstance(app.page, PageView) and app.page.is_open:
            app.page.begin()
    app.toast(f"{'deleted' if method is VARIABLE_DELETE else 'saved'} {_name(variable)}")


async def _put(app: Host, question: str, variable: Variable) -> None:
    await _write(app, question, VARIABLE_PUT, variable, items=variable.items, jobs=variable.jobs)


async def _with_value(app: Host, variable: Variable, key: str) -> Variable | None:
    value = await app.push_screen_wait(AskSecret(f"The value of {clean(key)} in {_name(variable)}"))
    return None if value is None else replace(variable, items={**variable.items, key: value})


async def _with_new_item(app: Host, variable: Variable) -> Variable | None:
    key = await app.push_screen_wait(Ask(f"A new item of {_name(variable)}", "Its key, such as password", ""))
    if key in variable.items:
        raise InvalidInput(f"there is an item {key} already; select it to change its value")
    return await _with_value(app, variable, key) if key else None


async def _with_readers(app: Host, variable: Variable) -> Variable | None:
    hint = "Their names, separated by spaces. A job reads its own path below nomad/jobs/ without this."
    title = f"The jobs that may read {_name(variable)}"
    typed = await app.push_screen_wait(Ask(title, hint, " ".join(variable.jobs), select=False))
    return None if typed is None else replace(variable, jobs=tuple(typed.replace(",", " ").split()))


async def _readers(app: Host, variable: Variable) -> str:
    """A misspelt name would grant nothing, and nobody would notice."""
    names = []
    for job_id in variable.jobs:
        names.append(job_id)
        try:
            with suppress(PermissionDenied):
                await app.runner.ask(JOB_GET, variable.namespace, id=job_id)
        except NotFound:
            names[-1] += " (no such job)"
    return clean(", ".join(names)) or "no further job"


async def create(app: Host, target: Target) -> None:
    """Its index is 0, so an existing variable is not replaced."""
    namespace = app.namespace
    if namespace == "*":
        names = [row.name for row in await app.runner.rows(NAMESPACE_LIST)]
        namespace = await one_of(app, "In which namespace?", names)
    hint = "Its path, such as smtp/creds or nomad/jobs/web"
    path = await app.push_screen_wait(Ask("A new variable", hint, "")) if namespace else ""
    if not path:
        return
    filled = await _with_new_item(app, Variable(namespace=namespace, path=check_path(path)))
    if filled and (variable := await _with_readers(app, filled)):
        await _put(
            app, f"Create variable {_name(variable)}, shared with {await _readers(app, variable)}?", variable
        )


async def add_item(app: Host, target: Target) -> None:
    if variable := await _with_new_item(app, await _read(app, target)):
        await _put(app, f"Add {clean(list(variable.items)[-1])} to variable {_name(variable)}?", variable)


async def edit_item(app: Host, target: Target) -> None:
    if variable := await _with_value(app, await _read(app, target), target["item"]):
        await _put(app, f"Change {clean(target['item'])} in variable {_name(variable)}?", variable)


async def delete_item(app: Host, target: Target) -> None:
    variable = await _read(app, target)
    items = {key: value for key, value in variable.items.items() if key != target["item"]}
    if not items:
        raise InvalidInput("a variable needs at least one item; delete the variable instead")
    await _put(
        app,
        f"Delete {clean(target['item'])} from variable {_name(variable)}?",
        replace(variable, items=items),
    )


async def share(app: Host, target: Target) -> None:
    if variable := await _with_readers(app, await _read(app, target)):
        await _put(app, f"Share variable {_name(variable)} with {await _readers(app, variable)}?", variable)


async def delete(app: Host, target: Target) -> None:
    variable = await _read(app, target)
    await _write(app, f"Delete variable {_name(variable)}, with all its items?", VARIABLE_DELETE, variable)

"""The registry of actions: keys, labels, and what they need. Help, footer, palette and menus are made from it. Pure.

Theory: most actions are commands of the command line, with the selected object filled in. So they do exactly what
people know, with the same checks and messages. An action that changes something asks first, with
the object's name.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from textual.binding import Binding, BindingType

from daemon.api.access import InCluster
from daemon.api.views import ViewFrame
from daemon.cli.views.listing import Listing
from daemon.cli.views.listings import LISTINGS


class Action(NamedTuple):
    """One action. `where`: the widgets or pages that have it; "": all pages."""

    id: str
    keys: str
    label: str
    where: str = ""
    #: kind of the object that must be selected: job, alloc, node, eval or deployment.
    needs: str = ""
    #: the command that it runs, with {job} and so on.
    command: tuple[str, ...] = ()
    #: the question to answer before; "": none.
    asks: str = ""
    #: it changes something, so that it is missing with -read-only.
    changes: bool = False
    #: its word in the footer; "": it is not there.
    foot: str = ""
    #: what a token needs for it, in the namespace of the selected object or, with a colon, in the cluster. Spaces
    #: separate several, and `|` alternatives.
    capability: str = ""
    #: `module:function` in tui/, for an action with dialogs of its own. The function gets the Host and the target.
    does: str = ""


_SILENCE = "operator:write|silence-alerts"
_FORWARD = "alloc-forward|alloc-exec"


def _change(
    id_: str, keys: str, label: str, needs: str, capability: str, command: str, asks: str = "", foot: str = ""
) -> Action:
    return Action(id_, keys, label, "", needs, tuple(command.split()), asks, True, foot, capability)


def _dialog(
    id_: str, keys: str, label: str, needs: str, capability: str, does: str, foot: str = ""
) -> Action:
    return Action(id_, keys, label, needs=needs, changes=True, foot=foot, capability=capability, does=does)


def _listing_page(listing: Listing[Any]) -> Action:
    needs = listing.operation.needs
    capability = needs.capability if isinstance(needs, InCluster) and needs.capability != "self:read" else ""
    return Action(f"page('{listing.name}')", "", listing.plural, capability=capability)


ACTIONS: tuple[Action, ...] = (
    # moving, in tables and in text
    *(
        Action(id_, keys, label, where)
        for where in ("grid", "lines")
        for id_, keys, label in (
            ("line_down", "j,down", "one line down"),
            ("line_up", "k,up", "one line up"),
            ("view_down", "ctrl+f,pagedown,ctrl+d", "one screen down"),
            ("view_up", "ctrl+b,pageup,ctrl+u", "one screen up"),
            ("top", "g,home", "to the top"),
            ("bottom", "G,end", "to the bottom"),
        )
    ),
    Action("choose", "enter", "open", "grid", foot="open"),
    Action("mark", "space", "mark for a bulk action", "grid"),
    Action("unmark", "ctrl+backslash", "clear the marks", "grid"),
    Action("left", "left", "to the left", "lines"),
    Action("right", "right", "to the right", "lines"),
    Action("next_match", "n", "next match", "lines"),
    Action("previous_match", "N", "previous match", "lines"),
    Action("wrap", "w", "wrap long lines", "lines", foot="wrap"),
    Action("follow", "f", "follow the end", "lines"),
    Action("output", "o", "stdout, stderr, or both", "logs", foot="output"),
    Action("timestamps", "t", "show or hide timestamps", "logs", foot="times"),
    Action("since", "a", "choose the period", "logs", foot="period"),
    Action("save_logs", "ctrl+s", "save all lines of the search to a file", "logs", foot="save"),
    Action("previous", "p", "the previous attempt", "logs"),
    Action("line_down", "j,down", "one line down", "map"),
    Action("line_up", "k,up", "one line up", "map"),
    Action("left", "left", "to the left", "map"),
    Action("right", "right", "to the right", "map"),
    Action("choose", "enter", "open", "map", foot="open"),
    Action("measure", "M", "CPU or memory", "map", foot="CPU/memory"),
    Action("interrupt", "ctrl+x", "interrupt the command", "command", foot="interrupt"),
    # all pages
    Action("back", "escape", "back"),
    Action("search", "slash", "search", foot="search"),
    Action("invert", "exclamation_mark", "show what does not match"),
    Action("prompt", "colon", "type a command or a page"),
    Action("commands", "H", "the commands that have run"),
    Action("next_tab", "tab,right_square_bracket", "next tab", foot="next tab"),
    Action("previous_tab", "shift+tab,left_square_bracket", "previous tab"),
    Action("next_sort", "greater_than_sign", "sort by the next column"),
    Action("previous_sort", "less_than_sign", "sort by the previous column"),
    Action("sort_by_usage", "u", "sort by CPU or memory in use"),
    Action("details", "d", "show or hide the details"),
    Action("reverse", "R", "reverse the order"),
    Action("reload", "r", "reload"),
    Action("pause", "z", "pause or resume updates"),
    Action("copy", "c", "copy the id, or the text"),
    Action("save", "ctrl+o", "save what is shown to a file"),
    Action("menu", "m,X", "menu of all actions", foot="menu"),
    Action("namespace", "n,ctrl+n", "switch namespace"),
    Action("region", "at", "switch region"),
    Action("connection", "C", "switch context or server"),
    Action("theme", "T", "light or dark"),
    Action("help", "question_mark,f1", "help", foot="help"),
    Action("leave", "q", "back, or quit"),
    Action("quit", "ctrl+q,ctrl+c", "quit"),
    # pages
    Action("page('overview')", "1", "overview"),
    Action("page('jobs')", "2,J", "jobs"),
    Action("page('allocs')", "3,A", "allocations"),
    Action("page('nodes')", "4", "nodes", capability="node:read"),
    Action("page('topology')", "5", "topology", capability="node:read"),
    Action("page('evals')", "6", "evaluations"),
    Action("page('deployments')", "7", "deployments"),
    Action("page('servers')", "8", "servers and regions", capability="node:read"),
    Action("page('events')", "9,V", "events"),
    Action("page('services')", "0", "services", capability="read-services"),
    Action("page('variables')", "v", "variables", capability="list-variables"),
    Action("page('alerts')", "W", "alerts"),
    Action("page('cluster')", "i", "cluster status", capability="node:read"),
    Action("page('network')", "", "private network", capability="node:read"),
    Action("page('forwards')", "", "forwarded ports", changes=True, capability=_FORWARD),
    Action("page('volumes')", "", "volumes", capability="host-volume-read|csi-list-volume"),
    Action("page('namespaces')", "", "namespaces"),
    Action("page('pools')", "", "node pools"),
    Action("page('quotas')", "", "quotas"),
    Action("page('tokens')", "", "ACL tokens", capability="cluster:manage"),
    *(_listing_page(listing) for listing in LISTINGS if listing.name != "alerts"),
    Action("pages", "p", "menu of all pages"),
    # looking at the selected object
    Action("logs", "l", "logs", needs="job", foot="logs", capability="read-logs"),
    Action("why", "x", "why the job is not running", needs="job", foot="why", capability="read-job"),
    Action("failures", "", "its failures of the last week", needs="job", capability="read-job"),
    Action("environment", "dollar_sign", "its encrypted environment", needs="job", capability="read-job",
           does="environment:show"),
    Action("history", "h", "its history of versions", needs="job", capability="read-job",
           does="releases:history"),
    Action("outdated", "", "look for newer images", needs="job", capability="read-job", does="releases:outdated"),
    Action("requests", "", "the requests to its URL", needs="job", capability="read-logs", does="services:requests"),
    Action("edit", "e", "edit and run the job", needs="job", changes=True, foot="edit", capability="register-job"),
    Action("edit_outside", "ctrl+e", "edit the job in $EDITOR", needs="job", changes=True, capability="register-job"),
    Action("tasks", "t", "tasks and their usage", needs="alloc", foot="tasks", capability="read-job"),
    Action("files", "F", "files", needs="alloc", foot="files", capability="list-fs"),
    Action("shell", "s,E", "a shell in the task", needs="alloc", changes=True, foot="shell", capability="alloc-exec"),
    _dialog("job_shell", "s", "a shell in a service", "job", "alloc-exec", "services:shell"),
    _dialog("once", "o", "run a command once", "job", "dispatch-job alloc-exec", "services:once"),
    _dialog("forward", "O", "forward a local port", "job", _FORWARD, "forwards:start"),
    Action("node", "N", "its node", needs="node", capability="node:read"),
    # changing it
    _change("stop_job", "K", "stop the job", "job", "deregister-job", "job stop -detach -yes {job}",
            "Stop job {job}?", "stop"),
    _change("scale", "S", "scale a group", "job", "scale-job", "", foot="scale"),
    _change("restart_job", "ctrl+r", "restart its allocations", "job", "alloc-lifecycle", "job restart -- {job}",
            "Restart all allocations of job {job}, one at a time?"),
    _dialog("rollback", "b", "roll back to the last release", "job", "revert-job", "releases:roll_back"),
    _dialog("rollback_with_data", "", "roll back, with the data", "job", "revert-job host-volume-restore",
            "releases:roll_back_with_data"),
    _dialog("retry", "Y", "run again what has failed", "job", "evaluate-job|register-job", "retries:retry"),
    _change("revert", "B", "revert to an earlier version", "job", "revert-job", ""),
    _change("dispatch", "I", "dispatch the job", "job", "dispatch-job", ""),
    _change("launch", "", "launch the periodic job now", "job", "force-periodic-job",
            "job periodic force -detach -- {job}", "Launch job {job} now?"),
    _dialog("launch_service", "", "run a scheduled service now", "job", "force-periodic-job", "services:launch"),
    _dialog("back_up_job", "", "back up its volumes", "job", "host-volume-create", "releases:back_up"),
    _dialog("rehearse", "", "rehearse a restore of its backup", "job", "host-volume-restore", "releases:rehearse"),
    _dialog("purge_with_volumes", "", "delete the job with its volumes", "job", "purge-job host-volume-delete",
            "releases:delete_everything"),
    _change("purge_job", "", "stop and delete the job", "job", "purge-job", "job stop -detach -yes -purge {job}",
            "Stop job {job}, and delete it with its history, logs and any results?"),
    _change("start_job", "", "start the stopped job again", "job", "revert-job", "job start -detach {job}",
            "Start job {job} again?"),
    _change("evaluate_job", "", "evaluate and reschedule", "job", "evaluate-job",
            "job eval -detach -force-reschedule {job}",
            "Evaluate job {job}, and reschedule its failed allocations?"),
    _change("restart_alloc", "", "restart its tasks in place", "alloc", "alloc-lifecycle", "alloc restart {alloc}",
            "Restart the tasks of {name}?"),
    _change("stop_alloc", "", "stop the allocation, and replace it", "alloc", "alloc-lifecycle",
            "alloc stop -detach {alloc}", "Stop {name}, and let the servers replace it?"),
    _change("drain", "D", "drain the node", "node", "node:write", "node drain -enable -detach -yes -{deadline} {node}",
            "Migrate all allocations off node {node_name}, {within}?", "drain"),
    _change("undrain", "", "cancel the drain", "node", "node:write", "node drain -disable -yes {node}",
            "Cancel the drain of node {node_name}?"),
    _change("ineligible", "", "mark the node ineligible", "node", "node:write", "node eligibility -disable {node}",
            "Mark node {node_name} as ineligible?"),
    _change("eligible", "U", "mark the node eligible", "node", "node:write", "node eligibility -enable {node}",
            "Mark node {node_name} as eligible?"),
    _change("silence", "", "silence the alert for an hour", "alert", _SILENCE, "alerts silence -- {alert}",
            "Silence {alert} for an hour?"),
    _change("silence_for", "", "silence it for longer, with a reason", "alert", _SILENCE, ""),
    _change("unsilence", "", "end its silence", "alert", _SILENCE, "alerts unsilence -- {alert}",
            "End the silence of {alert}?"),
    _change("promote", "P", "promote the canaries", "deployment", "promote-deployment",
            "deployment promote -detach {deployment}", "Promote the canaries of job {job}?", "promote"),
    _change("promote_job", "P", "promote the job's canaries", "job", "promote-deployment",
            "job promote -detach -- {job}", "Promote the canaries of job {job}?"),
    _change("fail", "", "fail the deployment", "deployment", "fail-deployment", "deployment fail {deployment}",
            "Fail the deployment of job {job}?"),
    _change("pause_rollout", "", "pause the deployment", "deployment", "pause-deployment",
            "deployment pause {deployment}",
            "Pause the deployment of job {job}?"),
    _change("resume_rollout", "", "resume the deployment", "deployment", "pause-deployment",
            "deployment resume {deployment}",
            "Resume the deployment of job {job}?"),
    _change("back_up_volume", "", "back up the volume", "host_volume", "host-volume-create", ""),
    _change("restore_volume", "", "restore the volume", "host_volume", "host-volume-restore", ""),
    _change("move_volume", "", "move the volume to another node", "host_volume", "host-volume-move", ""),
    _change("cancel_volume", "", "cancel its backup, restore or move", "host_volume", "host-volume-create", ""),
    _dialog("set_env", "plus", "set an environment value", "env", "register-job", "environment:add", "set"),
    _dialog("edit_env", "e", "change an environment value", "env_name", "register-job", "environment:edit", "edit"),
    _dialog("unset_env", "minus,delete", "unset an environment value", "env_override", "register-job",
            "environment:unset", "unset"),
    _dialog("new_variable", "plus", "create a variable", "variables", "write-variables", "variables:create", "new"),
    _dialog("new_item", "plus", "add an item to the variable", "open_variable", "write-variables",
            "variables:add_item", "add"),
    _dialog("edit_item", "e", "change the item's value", "item", "write-variables", "variables:edit_item", "edit"),
    _dialog("delete_item", "minus,delete", "delete the item", "item", "write-variables", "variables:delete_item",
            "delete"),
    _dialog("share_variable", "S", "choose a variable's readers", "variable", "write-variables",
            "variables:share", "readers"),
    _dialog("delete_variable", "K", "delete the variable", "variable", "destroy-variables", "variables:delete",
            "delete all"),
    _dialog("stop_forward", "K", "stop the forward", "forward", "", "forwards:stop", "stop"),
)  # fmt: skip
#: action -> the kind of object for which another action has its key and its purpose.
_REPLACED_FOR = {"promote_job": "deployment", "job_shell": "alloc"}
#: those of ACTIONS about which a frame says nothing.
UNLISTED_CAPABILITIES = ("operator:read", "list-variables", "write-variables", "destroy-variables")


def bindings_of(where: str) -> list[BindingType]:
    """The key bindings of a widget, or of all pages (""). The ids are those of a user's keymap.

    An action without keys is bound to one that no keyboard has, because a keymap can only change bindings.
    """
    return [
        Binding(
            action.keys or f"none_{action.id}",
            call_of(action),
            action.label,
            show=False,
            id=action.id,
            priority=action.id in TAKE_TEXT,
        )
        for action in ACTIONS
        if action.where == where
    ]


#: what is typed right after these must reach the prompt, and must not count as further actions.
TAKE_TEXT = ("search", "prompt")
#: changes whose command depends on what the user enters (tui/changes.py).
WITH_INPUT = ("scale", "revert", "dispatch", "silence_for")


def call_of(action: Action) -> str:
    """What Textual calls: a method of the page, or of the application."""
    if action.command or action.does or action.id in WITH_INPUT or action.needs == "host_volume":
        return f"run('{action.id}')"
    is_apps = not action.where and (action.needs or action.id.partition("(")[0] in _OF_THE_APP)
    return f"app.{action.id}" if is_apps else action.id


#: actions on the whole application. Those on the selected object are, too.
_OF_THE_APP = frozenset(
    {
        "page",
        "pages",
        "commands",
        "details",
        "namespace",
        "region",
        "connection",
        "theme",
        "help",
        "pause",
        "save",
        "menu",
        "quit",
    }
)


def is_permitted(action: Action, frame: ViewFrame | None, namespace: str | None = None) -> bool:
    """Whether the user's token may take an action in a namespace; None: in any."""
    granted = frame.capabilities if frame is not None else None
    if granted is None or not action.capability:
        return True
    places = granted if namespace is None else ("", namespace)
    held = {capability for place in places for capability in granted.get(place, ())}
    return all(held.intersection(needed.split("|")) for needed in action.capability.split())


def is_about(action: Action, target: Mapping[str, str]) -> bool:
    """Whether the action has its object in the target."""
    return bool(target.get(action.needs)) and not target.get(_REPLACED_FOR.get(action.id, ""))


def possible(target: Mapping[str, str], frame: ViewFrame | None, *, read_only: bool) -> list[Action]:
    """What can be done with the selected object, for the menu. Its own actions come before those of its job."""
    actions = [
        action
        for action in ACTIONS
        if is_about(action, target)
        and not (read_only and action.changes)
        and is_permitted(action, frame, target.get("namespace", ""))
    ]
    return sorted(actions, key=lambda action: action.needs == "job")


def name_of(action: Action) -> str:
    """What the help and a user's keymap call an action."""
    return action.id.replace("('", "_").removesuffix("')")


def by_id(id_: str) -> Action:
    return next(action for action in ACTIONS if action.id == id_)

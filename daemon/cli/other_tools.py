"""What to answer to the commands and options of Docker, kubectl, Heroku and Fly. Pure."""

from collections.abc import Container

_LIST = "`encamp job status` lists the jobs, and `encamp job allocs JOB` the instances of one"
_DEPLOY = "`encamp deploy` builds and releases the project in a folder"
_SHOW = "`encamp status NAME` shows a job, an allocation or a node, and `encamp job why JOB` what is wrong"
_STOP = "`encamp job stop JOB` stops a job; -purge also deletes it, and `-purge -volumes` its data too"
_ROLLBACK = "`encamp rollback JOB` returns to the previous stable release"
_SCALE = "`encamp job scale JOB/GROUP COUNT` changes the number of instances"
_SECRETS = "`encamp env set JOB KEY=VALUE` sets a value for a job, and `encamp var` keeps other secrets"
_FORWARD = "`encamp forward JOB/GROUP PORT` makes a port reachable on this machine"
_SHELL = "`encamp exec JOB/GROUP sh` enters a running instance, and `encamp once JOB/GROUP COMMAND` starts a new one"
_ONCE = "`encamp once JOB/GROUP COMMAND` runs a command in a new instance, and removes that afterwards"
_NODES = "`encamp node status` lists the machines"
_COPY = "`encamp cp FILE JOB/GROUP:PATH` copies files in both directions"

#: the path of a command that does not exist -> what does its work.
COMMANDS = {
    **dict.fromkeys(("ps", "ls", "list", "pods", "apps", "job ps", "job ls", "job list"), _LIST),
    "get": f"{_LIST}. {_NODES}",
    **dict.fromkeys(("up", "compose", "stack", "build", "launch", "job up", "job deploy"), _DEPLOY),
    **dict.fromkeys(("describe", "events", "job describe", "alloc describe"), _SHOW),
    **dict.fromkeys(("down", "rm", "delete", "destroy", "job down", "job rm", "job delete"), _STOP),
    **dict.fromkeys(("job rollback", "deployment rollback", "undo"), _ROLLBACK),
    "rollout": f"`encamp job restart JOB` restarts a job, `encamp releases JOB` lists its releases, and {_ROLLBACK}",
    **dict.fromkeys(("scale", "ps:scale"), _SCALE),
    "restart": "`encamp job restart JOB/GROUP` restarts the instances one after another",
    "start": "`encamp job start JOB` starts a stopped job again",
    **dict.fromkeys(("secret", "secrets", "configmap", "config:set", "config set", "config get"), _SECRETS),
    **dict.fromkeys(("port-forward", "proxy", "tunnel", "alloc forward", "job forward"), _FORWARD),
    **dict.fromkeys(("ssh", "shell", "console", "attach", "debug", "job exec", "job once"), _SHELL),
    **dict.fromkeys(("copy", "scp", "sftp", "alloc cp", "job cp"), _COPY),
    **dict.fromkeys(
        ("top", "stats"), "`encamp job usage JOB` charts CPU and memory, and `encamp tui` shows all"
    ),
    **dict.fromkeys(("nodes", "node ls", "node list"), _NODES),
    "drain": "`encamp node drain -enable NODE` empties a machine",
    "cordon": "`encamp node eligibility -disable NODE` keeps new work off a machine",
    **dict.fromkeys(
        ("network", "networks", "wg"), "`encamp cluster network status` shows the private network"
    ),
    "images": "`encamp image list` lists the uploaded images",
    "push": "`encamp image push IMAGE` uploads an image, and `encamp deploy` does so by itself",
}

#: an option that a command lacks -> the option that it may have for that, and how to write it.
_OPTIONS = {
    "-n": ("-namespace", "-namespace NAME"),
    "-A": ("-namespace", "-namespace '*'"),
    "-all-namespaces": ("-namespace", "-namespace '*'"),
    "-o": ("-json", "-json"),
    "-follow": ("-f", "-f"),
    "-d": ("-detach", "-detach"),
    "-c": ("-task", "-task NAME"),
    "-container": ("-task", "-task NAME"),
}
#: (the last word of a command, an option that it lacks) -> what to do instead.
_MISTAKES = {
    ("apply", "-f"): "name the file or folder without an option",
    ("deploy", "-f"): "name the file or folder without an option",
    ("run", "-f"): "name the file without an option",
    ("run", "-rm"): _ONCE,
    ("run", "-it"): _ONCE,
    ("scale", "-replicas"): _SCALE,
}


def option_advice(name: str, known: Container[str], command: str) -> str:
    """What to do in place of an option that a command lacks, or "". `known`: the options that it has."""
    if (command, name) in _MISTAKES:
        return _MISTAKES[command, name]
    own, form = _OPTIONS.get(name, ("", ""))
    return f"write `{form}`" if own in known else ""

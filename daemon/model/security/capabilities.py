"""Capabilities: what operations need, and which words of a policy grant them. Pure.

Theory: every operation needs one capability, the most specific one. A policy grants it directly, through a broader
capability (`submit-job` includes `register-job`), or through a shorthand (`policy = "write"`). The names are
Nomad's. Those that nothing in encamp needs are accepted too, so that Nomad's policy files work unchanged.
"""

from typing import Literal, NamedTuple, get_args

#: these keep a command of `alloc exec` away from the node's files. With any other, it needs `alloc-node-exec`.
ISOLATING_DRIVERS = ("exec", "java", "docker", "podman")

# fmt: off
#: a read-only key has exactly these. Those with a colon concern the whole cluster.
ReadCapability = Literal[
    "list-jobs", "read-job", "parse-job", "plan-job", "read-job-scaling", "read-logs", "list-fs", "read-services",
    "list-variables", "host-volume-read", "read-node-pool", "list-scaling-policies", "read-scaling-policy",
    "read-intentions",
    "status:read", "self:read", "metrics:read", "keyring:read", "node:read", "agent:read", "agent:debug",
    "csi-list-volume", "csi-read-volume", "plugin:list", "plugin:read",
    "operator:read", "quota:read",
]
Capability = Literal[
    ReadCapability,
    "register-job", "revert-job", "deregister-job", "purge-job", "evaluate-job", "tag-job-version", "stable-job",
    "dispatch-job", "force-periodic-job", "scale-job", "fail-deployment", "pause-deployment", "promote-deployment",
    "unblock-deployment",
    "set-alloc-health-deployment", "delete-service-registration", "alloc-lifecycle", "alloc-exec", "alloc-node-exec",
    "alloc-forward", "read-fs", "host-volume-create", "host-volume-register", "host-volume-delete",
    "host-volume-export", "host-volume-import", "host-volume-restore", "host-volume-move",
    "csi-write-volume", "csi-mount-volume", "csi-register-plugin",
    "read-variables", "write-variables", "destroy-variables", "write-intentions", "silence-alerts",
    "write-node-pool", "delete-node-pool", "mount-readonly", "mount-readwrite",
    "node:write", "agent:write", "operator:write", "quota:write", "snapshot:save", "keyring:rotate", "keyring:delete",
    "cluster:manage",
]
# fmt: on
ALL = frozenset(get_args(Capability))
#: every valid token has these: to find the leader, and to read about itself.
OF_EVERY_TOKEN = frozenset({"status:read", "self:read"})
DENY = "deny"


class RuleKind(NamedTuple):
    """One kind of block in a policy."""

    #: word in `capabilities` -> the capabilities that it grants.
    words: dict[str, tuple[str, ...]]
    #: value of `policy` -> the words that it stands for.
    shorthands: dict[str, tuple[str, ...]]
    #: the block has a label with a name or a pattern.
    is_named: bool = False
    #: the block accepts `capabilities`.
    lists_words: bool = True


def _words(same: str = "", **more: str) -> dict[str, tuple[str, ...]]:
    """Each word grants the capability of its own name, if there is one, and those in `more`."""
    listed = dict.fromkeys(same.split(), "") | {word.replace("_", "-"): rest for word, rest in more.items()}
    return {
        word: tuple(each for each in (word, *rest.split()) if each in ALL) for word, rest in listed.items()
    }


def _shorthands(**words: str) -> dict[str, tuple[str, ...]]:
    return {name: tuple(listed.split()) for name, listed in words.items()}


def _by_level(read: str = "", write: str = "", *more: str) -> RuleKind:
    """A block that has only `policy`."""
    words = _words(" ".join(more), read=read, write=f"{read} {write}")
    return RuleKind(words, {word: (word,) for word in words}, lists_words=False)


_SUBMIT = """register-job revert-job deregister-job purge-job evaluate-job plan-job tag-job-version stable-job
fail-deployment pause-deployment promote-deployment unblock-deployment cancel-deployment set-alloc-health-deployment
gc-allocation pause-allocation force-periodic-job delete-service-registration scale-job parse-job"""
_SCALING = "list-scaling-policies read-scaling-policy read-job-scaling"
_READ = f"list-jobs parse-job read-job csi-list-volume csi-read-volume host-volume-read read-intentions {_SCALING}"
_WRITE = f"""{_READ} scale-job submit-job dispatch-job read-logs read-fs alloc-exec alloc-lifecycle csi-mount-volume
csi-write-volume submit-recommendation host-volume-create write-intentions"""
_KEYRING = "keyring:rotate keyring:delete"

KINDS = {
    "namespace": RuleKind(
        _words(
            f"{_WRITE} {_SUBMIT} alloc-node-exec sentinel-override csi-register-plugin host-volume-delete "
            "silence-alerts alloc-forward",
            read_job=f"read-services {_SCALING}",
            submit_job=_SUBMIT,
            write_intentions="read-intentions",
            purge_job="deregister-job",
            dispatch_job="force-periodic-job",
            read_fs="list-fs read-logs",
            csi_read_volume="csi-list-volume",
            csi_mount_volume="csi-list-volume csi-read-volume",
            csi_write_volume="csi-list-volume csi-read-volume",
            host_volume_create="host-volume-read",
            host_volume_export="host-volume-read",
            host_volume_import="host-volume-read",
            host_volume_restore="host-volume-read",
            host_volume_move="host-volume-read",
            host_volume_register="host-volume-create host-volume-read",
            host_volume_write="host-volume-register host-volume-create host-volume-delete host-volume-read",
        ),
        _shorthands(read=_READ, write=_WRITE, scale=f"{_SCALING} scale-job read-job submit-recommendation"),
        is_named=True,
    ),
    "variables": RuleKind(
        _words(
            list="list-variables",
            read="read-variables list-variables",
            write="write-variables",
            destroy="destroy-variables",
        ),
        {},
        is_named=True,
    ),
    "node_pool": RuleKind(
        _words(read="read-node-pool", write="write-node-pool", delete="delete-node-pool"),
        _shorthands(read="read", write="read write delete"),
        is_named=True,
    ),
    "host_volume": RuleKind(
        _words("mount-readonly", mount_readwrite="mount-readonly"),
        _shorthands(read="mount-readonly", write="mount-readonly mount-readwrite"),
        is_named=True,
    ),
    "node": _by_level("node:read", "node:write"),
    "agent": _by_level("agent:read agent:debug metrics:read", "agent:write"),
    "operator": RuleKind(
        _words(
            "license-read",
            read="operator:read keyring:read",
            write=f"operator:read operator:write snapshot:save keyring:read {_KEYRING}",
            snapshot_save="snapshot:save",
            keyring_read="keyring:read",
            keyring_rotate="keyring:rotate",
            keyring_delete="keyring:delete",
        ),
        _shorthands(read="read", write="write"),
    ),
    "quota": _by_level("quota:read", "quota:write"),
    "plugin": RuleKind(
        _words(list="plugin:list", read="plugin:list plugin:read", write="plugin:list plugin:read"),
        _shorthands(list="list", read="read", write="write"),
        lists_words=False,
    ),
    "sentinel": _by_level(),
}
#: word -> those that come with it when a policy is written. Unlike a change in KINDS, this gives stored ones no right.
IMPLIED = {"list-jobs": ("csi-list-volume",), "read-job": ("csi-read-volume",)}
#: before such a word in a stored rule, so that it is not shown as one that the policy has.
IMPLIED_MARK = "+"
#: capability -> the kind of rule that grants it. Only management tokens have one that no rule grants.
KIND_OF = {each: name for name, kind in KINDS.items() for granted in kind.words.values() for each in granted}


def words_for(capability: str) -> list[str]:
    """The words of a policy that grant a capability, the most specific one first."""
    words = KINDS[KIND_OF[capability]].words
    return sorted((word for word in words if capability in words[word]), key=lambda word: len(words[word]))

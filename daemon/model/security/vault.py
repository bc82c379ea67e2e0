"""The `vault` block, and the rules by which encamp stands in for Vault. Pure.

Theory: without a real Vault, a secret is a variable, and a `VaultGrant` replaces one rule of a Vault policy. Whoever
submits a job can write any policy name into it, so a grant holds in one namespace only, and may name one job.
"""

import re
from collections.abc import Iterable
from contextlib import suppress
lazy import shlex
lazy from ipaddress import ip_address, ip_network

import msgspec

from daemon.model.base import NS_PER_S, Wire
from daemon.model.policies import Constraint

DEFAULT = "default"
#: labels of a host name; the first may be `*`.
_HOST = re.compile(r"(?:\*\.)?(?:[A-Za-z0-9_-]{1,63}\.)*[A-Za-z0-9_-]{1,63}")
_HOST_MAX = 253
_ISSUE = re.compile(r"(?P<mount>[^/]+(?:/[^/]+)*)/issue/[^/]+")
#: the arguments of `MOUNT/issue/ROLE` that list names, separated by commas.
_NAME_LISTS = ("alt_names", "ip_sans")
ISSUE_ARGUMENTS = ("common_name", *_NAME_LISTS, "ttl", "format", "private_key_format", "exclude_cn_from_sans")


class Vault(Wire, frozen=True, kw_only=True):
    """A task reads secrets from Vault, or from the variables that stand for them."""

    role: str = ""
    #: only grants use them; a real Vault goes by the role.
    policies: tuple[str, ...] = ()
    namespace: str = ""
    cluster: str = DEFAULT
    #: the task gets its token as VAULT_TOKEN.
    env: bool = True
    disable_file: bool = False
    #: what the task does when it has got a new token: restart, signal or noop.
    change_mode: str = "restart"
    change_signal: str = ""
    allow_token_expiration: bool = False

    @property
    def names(self) -> tuple[str, ...]:
        """The policies whose grants count for it. As in Vault, everybody has `default`."""
        return tuple(dict.fromkeys(filter(None, (*self.policies, self.role, DEFAULT))))

    @property
    def identity(self) -> str:
        """Name of the identity with which the task logs in."""
        return f"vault_{self.cluster}"


class VaultGrant(Wire, frozen=True, kw_only=True):
    """Lets the tasks that name a policy read the secrets below a path, or get certificates for a name."""

    namespace: str = DEFAULT
    policy: str
    #: the path of a variable or the first segments of one; with `name`, it is `MOUNT/issue/ROLE`.
    path: str
    #: "": all jobs of the namespace.
    job: str = ""
    #: a name, `*.DOMAIN`, an IP address or a network.
    name: str = ""

    @property
    def key(self) -> tuple[str, str, str, str, str]:
        """All its fields: grants are added and removed, but never changed."""
        return self.namespace, self.policy, self.path, self.job, self.name


class DefaultIdentity(msgspec.Struct, frozen=True, kw_only=True):
    """The keys of `vault.default_identity` in the agent's configuration."""

    aud: tuple[str, ...] = ("vault.io",)
    #: a token is still accepted after its job was purged, so it must expire.
    ttl_ns: int = 3600 * NS_PER_S
    env: bool = False
    file: bool = False
    extra_claims: dict[str, str] = {}


class VaultSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The keys of one `vault` block of the agent's configuration that is enabled."""

    address: str = ""
    jwt_auth_backend_path: str = "jwt-nomad"
    create_from_role: str = ""
    namespace: str = ""
    ca_file: str = ""
    ca_path: str = ""
    cert_file: str = ""
    key_file: str = ""
    tls_server_name: str = ""
    tls_skip_verify: bool = False
    default_identity: DefaultIdentity = DefaultIdentity()


def version_attribute(cluster: str) -> str:
    """The attribute of the nodes that have reached this Vault."""
    return "vault.version" if cluster == DEFAULT else f"vault.{cluster}.version"


def placement(vault: Vault) -> Constraint:
    """The constraint that servers with a real Vault add to a group, in the words of Nomad."""
    oldest = "0.6.1" if vault.cluster == DEFAULT else "1.11.0"
    return Constraint(
        l_target=f"${{attr.{version_attribute(vault.cluster)}}}", operand="semver", r_target=f">= {oldest}"
    )


def grants_for(grants: Iterable[VaultGrant], vault: Vault, namespace: str, job_id: str) -> list[VaultGrant]:
    """The grants that count for a task. `job_id`: that of the parent for launched jobs."""
    names = vault.names
    return [
        each
        for each in grants
        if each.namespace == namespace and each.policy in names and each.job in ("", job_id)
    ]


def is_own_path(path: str, namespace: str, job_id: str) -> bool:
    """Whether a variable is at `MOUNT/NAMESPACE/JOB` or below."""
    mount, *rest = path.split("/")
    return mount != "nomad" and rest[:2] == [namespace, job_id]


def may_read(grants: Iterable[VaultGrant], path: str, namespace: str, job_id: str) -> bool:
    """Whether a task with a `vault` block and these grants may read a variable of its own namespace."""
    return is_own_path(path, namespace, job_id) or any(
        not each.name and f"{path}/".startswith(f"{each.path}/") for each in grants
    )


def mount_of_issue(path: str) -> str:
    """The mount of `MOUNT/issue/ROLE`; "" for any other path."""
    found = _ISSUE.fullmatch(path)
    return found["mount"] if found else ""


def authority_name(namespace: str, mount: str) -> str:
    """The certificate authority of a mount."""
    return f"vault/{namespace}/{mount}"


def listed(text: str) -> list[str]:
    """The names in an argument such as `alt_names`."""
    return [name for each in text.split(",") if (name := each.strip())]


def names_of(arguments: dict[str, str]) -> list[str]:
    """All names that a request for a certificate contains."""
    lists = (name for key in _NAME_LISTS for name in listed(arguments.get(key, "")))
    return list(dict.fromkeys(filter(None, (arguments.get("common_name", ""), *lists))))


def is_host_name(name: str) -> bool:
    """Whether a name is valid in DNS, or is a wildcard for such names."""
    return len(name) <= _HOST_MAX and _HOST.fullmatch(name) is not None and not is_address(name)


def is_address(name: str) -> bool:
    """Whether a name is an IP address."""
    with suppress(ValueError):
        return bool(ip_address(name)) and "%" not in name
    return False


def covers(granted: str, name: str) -> bool:
    """Whether a certificate may have a name. `*.DOMAIN` covers all names below the domain, but not the domain."""
    if is_address(name):
        with suppress(ValueError):
            return ip_address(name) in ip_network(granted)
        return False
    if is_host_name(name):
        name, granted = name.lower(), granted.lower()
        return name == granted or (granted.startswith("*.") and name.endswith(granted[1:]))
    return name == granted


def not_granted(grants: Iterable[VaultGrant], path: str, names: Iterable[str]) -> list[str]:
    """The names that these grants do not allow at `MOUNT/issue/ROLE`."""
    granted = [each.name for each in grants if each.name and each.path == path]
    return [name for name in names if not any(covers(each, name) for each in granted)]


def grant_command(vault: Vault, namespace: str, job_id: str, path: str, names: Iterable[str]) -> str:
    """The command that lets a job have certificates for these names."""
    place = [] if namespace == DEFAULT else ["-namespace", namespace]
    named = [word for name in names for word in ("-name", name)]
    return shlex.join(["encamp", "vault", "grant", *place, "-job", job_id, *named, vault.names[0], path])

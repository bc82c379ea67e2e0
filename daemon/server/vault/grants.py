"""Checks the grants that an operator writes, and the certificates that tasks ask for. Pure."""

import re
from contextlib import suppress
from ipaddress import ip_network

from daemon.api.vault import VaultGrantRequest
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput
from daemon.model.security.variable import check_path, path_of_secret
from daemon.model.security.vault import (
    ISSUE_ARGUMENTS,
    VaultGrant,
    is_address,
    is_host_name,
    listed,
    mount_of_issue,
)
from plugins.durations import parse_duration
lazy from daemon.server.authorities.signing import Names

_DAY_NS = 24 * 3600 * NS_PER_S
#: Vault's default, and a limit: certificates cannot be revoked, and nodes replace them in time.
TTL_NS, TTL_MAX_NS = 32 * _DAY_NS, 90 * _DAY_NS
_TTL_MIN_NS = 5 * NS_PER_S
#: grants in one request, and names in one certificate.
COUNT_MAX = 256
_WORD_MAX = 256
_COMMON_NAME_MAX = 64
_CHOICES = {
    "format": ("pem", "pem_bundle", "der"),
    "private_key_format": ("der", "pem", "pkcs8"),
    "exclude_cn_from_sans": ("false", "true"),
}


def granted_path(path: str) -> str:
    """The path as it is stored. It may be written as in a policy of Vault: `kv/data/shop/*`. Raises: InvalidInput."""
    path = path.removesuffix("/*").strip("/")
    if "*" in path or "+" in path:
        raise InvalidInput(
            f"{path!r} has a wildcard; a grant covers its path and all below it, by whole segments"
        )
    stored = path_of_secret(f"{path}/_").removesuffix("/_")
    check_path(path and stored)
    return path if mount_of_issue(path) else stored


def granted_name(name: str) -> str:
    """The name as it is stored. Raises: InvalidInput."""
    _check_word("name", name)
    with suppress(ValueError):
        return name if is_address(name) else str(ip_network(name, strict=False))
    if "*" in name and not is_host_name(name):
        raise InvalidInput(f"{name!r} is not a valid wildcard; write *.DOMAIN for all names below a domain")
    return name


def new_grants(request: VaultGrantRequest, namespace: str) -> tuple[VaultGrant, ...]:
    """The grants that a request adds. Raises: InvalidInput."""
    _check_word("policy", request.policy)
    for job in request.jobs:
        _check_word("job", job)
    path = granted_path(request.path)
    if request.names and not mount_of_issue(path):
        raise InvalidInput(
            f"names are granted for certificates, at a path MOUNT/issue/ROLE, and not at {path!r}"
        )
    if mount_of_issue(path) and not request.names:
        raise InvalidInput(f"{path!r} issues certificates; say for which names, as in -name '*.example.com'")
    jobs, names = request.jobs or ("",), [*map(granted_name, request.names)] or [""]
    if len(jobs) * len(names) > COUNT_MAX:
        raise InvalidInput(f"one request can add at most {COUNT_MAX} combinations of a job and a name")
    return tuple(
        VaultGrant(namespace=namespace, policy=request.policy, path=path, job=job, name=name)
        for job in jobs
        for name in names
    )


def _check_word(what: str, word: str) -> None:
    if not (0 < len(word) <= _WORD_MAX and word.isprintable()):
        raise InvalidInput(f"the {what} of a grant must have 1 to {_WORD_MAX} printable characters")


def check_arguments(arguments: dict[str, str]) -> None:
    """Raises InvalidInput, unless `MOUNT/issue/ROLE` takes these arguments. Some may still be missing."""
    for key, value in arguments.items():
        if key not in ISSUE_ARGUMENTS:
            raise InvalidInput(
                f"without Vault, certificates take only {', '.join(ISSUE_ARGUMENTS)}, and not {key!r}"
            )
        if value and value not in _CHOICES.get(key, (value,)):
            raise InvalidInput(f"{key} is one of {', '.join(_CHOICES[key])}, and not {value!r}")
    for key, is_valid, what in (
        ("ip_sans", is_address, "an IP address"),
        ("alt_names", is_host_name, "a host name"),
    ):
        names = listed(arguments.get(key, ""))
        if len(names) > COUNT_MAX:
            raise InvalidInput(f"{key} can have at most {COUNT_MAX} names")
        if wrong := [name for name in names if not is_valid(name)]:
            raise InvalidInput(f"{wrong[0]!r} in {key} is not {what}")
    lifetime_ns(arguments)


def lifetime_ns(arguments: dict[str, str]) -> int:
    """The lifetime of a certificate. Like Vault, `ttl` may be in seconds or days. Raises: InvalidInput."""
    text = arguments.get("ttl") or "0"
    plain = re.fullmatch(r"([0-9]{1,18})(d?)", text)
    try:
        asked_ns = int(plain[1]) * (_DAY_NS if plain[2] else NS_PER_S) if plain else parse_duration(text[:64])
    except ValueError as error:
        raise InvalidInput(f"ttl: {error}") from None
    if asked_ns and asked_ns < _TTL_MIN_NS:
        raise InvalidInput(f"the ttl of a certificate must be at least {_TTL_MIN_NS // NS_PER_S}s")
    return min(asked_ns or TTL_NS, TTL_MAX_NS)


def certified_names(arguments: dict[str, str]) -> Names:
    """The names of the certificate that these arguments ask for. Raises: InvalidInput."""
    check_arguments(arguments)
    common = arguments.get("common_name", "")
    own = [] if arguments.get("exclude_cn_from_sans") == "true" else [common]
    if not common or (len(common.encode()) > _COMMON_NAME_MAX and not (own and is_host_name(common))):
        raise InvalidInput(
            f'a certificate needs "common_name=NAME", with at most {_COMMON_NAME_MAX} characters'
        )
    return Names(
        common,
        dns=[*filter(is_host_name, own), *listed(arguments.get("alt_names", ""))],
        ips=[*filter(is_address, own), *listed(arguments.get("ip_sans", ""))],
    )

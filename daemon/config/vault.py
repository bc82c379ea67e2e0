"""The `vault` blocks of the agent's configuration: their keys, and the settings that they make. Pure."""

from collections.abc import Iterator, Mapping
from urllib.parse import urlsplit

from daemon.config.merge import Layers
from daemon.jobspec.diagnostics import Diagnostic, error
from daemon.jobspec.rules.vault import CLUSTER_NAME, NAMESPACE
from daemon.jobspec.schema.blocks import Child, Key, block
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.model.security.vault import DefaultIdentity, VaultSettings

# fmt: off
DEFAULT_IDENTITY = block("default_identity",
    "The identity with which tasks log in, unless they have one named `vault_CLUSTER`. Only servers use it.",
    Key("aud", "The audiences of the token."),
    Key("ttl", "The token's lifetime."),
    Key("env", "Also pass it to the task, as `NOMAD_TOKEN_vault_CLUSTER`."),
    Key("file", "Also write it to `secrets/nomad_vault_CLUSTER.jwt`."),
    Child("extra_claims", None,
        doc="Further claims. Their values may contain `${job.id}`, `${job.namespace}`, `${group.name}`, "
        "`${task.name}`, `${node.pool}` and the like."),
    struct=DefaultIdentity,
)
VAULT = block("vault",
    "A real Vault or OpenBao for the tasks with a `vault` block; see `encamp help vault`. Set it on servers and "
    "nodes.",
    Key("enabled", "Use this Vault. Without any, such tasks read variables.", field="", kind="bool", default="`false`"),
    Key("name", "The name by which jobs select it with `cluster`.", field="", default='`"default"`'),
    Key("address", 'Its URL, such as `"https://vault.example.com:8200"`.', default="required on nodes"),
    Key("jwt_auth_backend_path", "The mount of the auth method for logins."),
    Key("create_from_role", "The role for jobs that name none.", default="Vault's default"),
    Key("namespace", "The namespace in Vault for jobs that name none."),
    Key("ca_file", "A file with the CAs of Vault's certificate.", default="the machine's CAs"),
    Key("ca_path", "A directory of such files."),
    Key("cert_file", "A client certificate for Vault."),
    Key("key_file", "The key of that certificate."),
    Key("tls_server_name", "The name that Vault's certificate must have.", default="the host of `address`"),
    Key("tls_skip_verify", "Accept any certificate."),
    Child("default_identity", DEFAULT_IDENTITY),
    struct=VaultSettings,
)
# fmt: on


def add_vaults(layers: Layers, fields: Fields, reader: Reader) -> None:
    """Add the blocks of one file. Those with the same name are merged."""
    for each in fields.blocks.get("vault", []):
        path = ("vault", each.values.get("name") or "default")
        layers.put((*path, "is_set"), True, each.range)
        layers.add(path, each, reader)
        if (identity := each.one("default_identity")) is not None:
            layers.add((*path, "default_identity"), identity, reader)


def vault_settings(layers: Layers, found: list[Diagnostic]) -> dict[str, VaultSettings]:
    """The blocks that are enabled, by name; their mistakes are added to `found`."""
    vaults = {}
    for name in layers.names("vault"):
        if not layers.get("vault", name, "enabled"):
            continue
        # as in Nomad, an empty value means the default
        given = Layers(
            {path: value for path, value in layers.values.items() if value or "extra_claims" in path}
        )
        vault = given.settings(VAULT, ("vault", name), found)
        found += [error(message, layers.place("vault", name, key)) for key, message in _mistakes(name, vault)]
        vaults[name] = vault
    return vaults


def _mistakes(name: str, vault: VaultSettings) -> Iterator[tuple[str, str]]:
    if not CLUSTER_NAME.fullmatch(name):
        yield "name", "the name of a vault block has only letters, digits, _ and -"
    if vault.address and not is_url(vault.address):
        yield "address", 'write address = "https://HOST:8200"'
    if not NAMESPACE.fullmatch(vault.namespace):
        yield "namespace", "a namespace has only ASCII characters, and no spaces"
    if vault.default_identity.ttl_ns <= 0:
        yield "default_identity", "the ttl of default_identity cannot be negative"


def is_url(address: str) -> bool:
    """Whether this is an HTTP URL of a host, without a password."""
    try:
        parts = urlsplit(address)
        return (
            parts.scheme in ("http", "https")
            and bool(parts.hostname)
            and parts.port != 0
            and "@" not in address
        )
    except ValueError:
        return False


def vault_warnings(vaults: Mapping[str, VaultSettings]) -> list[str]:
    """What is doubtful in the blocks of a node."""
    return [
        f'the vault block "{name}" has no address, so this node runs no task that needs it'
        for name, vault in vaults.items()
        if not vault.address
    ]

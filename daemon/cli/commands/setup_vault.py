"""`encamp setup vault`: prints a shell script that prepares a real Vault for the logins of tasks."""

import json
import re
import shlex

from daemon.cli.framework import command, current_console, option
from daemon.config.vault import is_url
from daemon.model.errors import InvalidInput
from daemon.model.security.vault import DefaultIdentity, VaultSettings

_NAME = "nomad-workloads"
_MOUNT = re.compile(r"[\w.-]+(/[\w.-]+)*", re.ASCII)
_ROLE = {
    "role_type": "jwt",
    "bound_audiences": DefaultIdentity().aud,
    # an alias has the metadata of its latest login, so jobs of one name in two namespaces must not share an alias
    "user_claim": "sub",
    "claim_mappings": {each: each for each in ("nomad_namespace", "nomad_job_id", "nomad_task")},
    "token_type": "service",
    "token_policies": [_NAME],
    "token_period": "30m",
}
_SCRIPT = """\
# Prepares Vault for the tasks of encamp. Run it with VAULT_ADDR and VAULT_TOKEN set; VAULT=bao selects OpenBao.
set -eu
vault=${{VAULT:-vault}}

# Tasks log in with their identities, which Vault verifies with encamp's public keys.
$vault auth list | grep -q '^{auth}/ ' || $vault auth enable -path={auth} jwt
$vault write auth/{auth}/config jwks_url={url} {ca}jwt_supported_algs=RS256 default_role={name}

# A token with a period can be renewed for ever, so that tasks are not restarted for new ones.
$vault write auth/{auth}/role/{name} - <<'END'
{role}
END

# Each job reads the secrets at and below {kv}/NAMESPACE/JOB.
accessor=$($vault read -field=accessor sys/auth/{auth})
alias="identity.entity.aliases.$accessor.metadata"
own="{{{{$alias.nomad_namespace}}}}/{{{{$alias.nomad_job_id}}}}"
$vault policy write {name} - <<END
path "{kv}/data/$own" {{ capabilities = ["read"] }}
path "{kv}/data/$own/*" {{ capabilities = ["read"] }}
path "{kv}/metadata/$own/*" {{ capabilities = ["list", "read"] }}
END

# Add this to the configuration of all agents, and restart them:
#
#   vault {{
#     enabled = true
#     address = "https://vault.example.com:8200"
{path}#   }}
"""


@command(
    "vault",
    example="encamp setup vault > setup.sh\nencamp setup vault -jwks-url http://10.0.0.5:4646/.well-known/jwks.json",
)
@option(
    "-jwks-url",
    "url",
    default="http://127.0.0.1:4646/.well-known/jwks.json",
    metavar="URL",
    help="Where Vault reaches the public keys of encamp. Default: an agent on Vault's own machine.",
)
@option(
    "-jwks-ca-file",
    "ca_file",
    default="",
    metavar="FILE",
    help="The CA of the agent's certificate, for https.",
)
@option(
    "-kv-path",
    "kv",
    default="secret",
    metavar="MOUNT",
    help="The key-value mount (version 2) with the secrets.",
)
@option(
    "-auth-path",
    "auth",
    default=VaultSettings().jwt_auth_backend_path,
    metavar="MOUNT",
    help="The mount for logins.",
)
def setup(url: str, ca_file: str, kv: str, auth: str) -> None:
    """Print a shell script that adds the auth method, the role and the policy that tasks need.

    This command changes nothing by itself. `encamp help vault` explains the setup.
    """
    kv, auth = kv.strip("/"), auth.strip("/")
    if not is_url(url):
        raise InvalidInput(
            f"-jwks-url is a URL such as http://10.0.0.5:4646/.well-known/jwks.json, and not {url!r}"
        )
    for mount in (kv, auth):
        if not _MOUNT.fullmatch(mount):
            raise InvalidInput(f"{mount!r} is not the path of a mount: use letters, digits, and - _ . /")
    is_usual = auth == VaultSettings().jwt_auth_backend_path
    script = _SCRIPT.format(
        auth=auth,
        kv=kv,
        name=_NAME,
        url=shlex.quote(url),
        ca=ca_file and f"jwks_ca_pem=@{shlex.quote(ca_file)} ",
        role=json.dumps(_ROLE, indent=2),
        path="" if is_usual else f'#     jwt_auth_backend_path = "{auth}"\n',
    )
    current_console().write_bytes(script.encode())

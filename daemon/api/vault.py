"""Messages about the grants and certificates with which encamp stands in for Vault. Pure."""

from daemon.api.access import Filtered, InCluster, InNamespace, OwnNode
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.security.vault import VaultGrant


class VaultGrantRequest(Write, frozen=True, kw_only=True):
    """Add or remove the grants of a policy at a path: one for each combination of a job and a name.

    When grants are added, no `jobs` means every job; when they are removed, an empty field matches all.
    """

    policy: str
    path: str = ""
    jobs: tuple[str, ...] = ()
    names: tuple[str, ...] = ()


class VaultGrantListResponse(Answer, frozen=True, kw_only=True):
    """Grants by namespace, policy and path."""

    grants: tuple[VaultGrant, ...] = ()


class VaultAuthorityRequest(Query, frozen=True, kw_only=True):
    """Read the certificate authority of a mount."""

    mount: str


class VaultAuthorityResponse(Answer, frozen=True, kw_only=True):
    """The authority's root certificates in PEM."""

    roots: str = ""


class IssueRequest(Query, frozen=True, kw_only=True):
    """Ask for a certificate for a task. The private key stays on the node. `state_index`: as in `SourcesRequest`."""

    node_id: str
    secret_id: str
    state_index: int = 0
    alloc_id: str
    task: str
    #: `MOUNT/issue/ROLE`, and the template's arguments.
    path: str
    arguments: dict[str, str] = {}
    public_key: str


class IssueResponse(Answer, frozen=True, kw_only=True):
    """The certificate and the root that has signed it, in PEM."""

    certificate: str = ""
    issuing_ca: str = ""
    #: why there is none: names are not granted. It is no error, or the retries of a task would fill the audit log.
    refusal: str = ""


#: a grant gives rights to jobs, as a policy that is attached to one does.
_MANAGE = InCluster("cluster:manage")

# fmt: off
VAULT_GRANT = Operation("Vault.Grant", VaultGrantRequest, Empty, Kind.WRITE, needs=_MANAGE, http=None)
VAULT_REVOKE = Operation("Vault.Revoke", VaultGrantRequest, Empty, Kind.WRITE, needs=_MANAGE, http=None)
VAULT_GRANT_LIST = Operation(
    "Vault.ListGrants", Query, VaultGrantListResponse, Kind.READ, needs=Filtered("read-job"), http=None)
VAULT_AUTHORITY = Operation(
    "Vault.GetAuthority", VaultAuthorityRequest, VaultAuthorityResponse, Kind.READ,
    needs=InNamespace("read-job"), http=None)
NODE_ISSUE = Operation(
    "Node.IssueCertificate", IssueRequest, IssueResponse, Kind.LOCAL_READ, needs=OwnNode(), http=None)
# fmt: on

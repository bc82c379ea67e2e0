"""Vault.*: the grants that stand for Vault's policies, and the certificates that they allow."""

from daemon.api import catalog as api
from daemon.model.errors import NotFound, PermissionDenied
from daemon.model.security.vault import (
    VaultGrant,
    authority_name,
    grant_command,
    grants_for,
    mount_of_issue,
    names_of,
    not_granted,
)
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.node_secret import own_alloc
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import list_in_namespaces, namespace_of
from daemon.server.vault import grants as rules
from daemon.state.commands.vault import VaultGrantsChange


class VaultEndpoints(Endpoints):
    """Handlers for operators, and one for nodes."""

    def _grants(self) -> list[VaultGrant]:
        return list(self._context.state.table("vault_grants").values())

    @handles(api.VAULT_GRANT)
    async def grant(self, request: api.VaultGrantRequest, call: Call) -> api.Empty:
        """Add grants. The first one for certificates of a mount creates its authority, so any server can sign."""
        namespace = namespace_of(request.namespace)
        added = rules.new_grants(request, namespace)
        if self._context.state.scopes.namespace(namespace) is None:
            raise NotFound(f"there is no namespace {namespace!r}")
        if request.names:
            await self._authorities.ensure(authority_name(namespace, mount_of_issue(added[0].path)))
        command = VaultGrantsChange(time_ns=self._context.clock.now_ns(), added=added)
        return await self._commit(command)

    @handles(api.VAULT_REVOKE)
    async def revoke(self, request: api.VaultGrantRequest, call: Call) -> api.Empty:
        """Remove the grants that match. Raises: NotFound, when there are none."""
        path = rules.granted_path(request.path) if request.path else ""
        names = [*map(rules.granted_name, request.names)]
        removed = tuple(
            each
            for each in sorted(self._grants(), key=lambda each: each.key)
            if (each.namespace, each.policy) == (namespace_of(request.namespace), request.policy)
            and path in ("", each.path)
            and (not request.jobs or each.job in request.jobs)
            and (not names or each.name in names)
        )
        if not removed:
            raise NotFound("no grant matches; `encamp vault grants` lists them")
        command = VaultGrantsChange(time_ns=self._context.clock.now_ns(), removed=removed)
        return await self._commit(command)

    @handles(api.VAULT_GRANT_LIST)
    async def list_grants(self, request: api.Query, call: Call) -> api.VaultGrantListResponse:
        """The grants of a namespace, or of all of them (`*`)."""
        return await list_in_namespaces(
            self._context, request, call, "vault_grants", api.VaultGrantListResponse
        )

    @handles(api.VAULT_AUTHORITY)
    async def authority(self, request: api.VaultAuthorityRequest, call: Call) -> api.VaultAuthorityResponse:
        """The roots of a mount. Raises: NotFound."""
        mount = request.mount.strip("/")
        found = self._authorities.get(authority_name(namespace_of(request.namespace), mount))
        if found is None:
            raise NotFound(
                f"the mount {mount!r} has no certificate authority yet; "
                f"`encamp vault grant -name NAME POLICY {mount}/issue/ROLE` creates it"
            )
        return api.VaultAuthorityResponse(index=found.modify_index, roots=found.bundle)

    @handles(api.NODE_ISSUE)
    async def issue(self, request: api.IssueRequest, call: Call) -> api.IssueResponse:
        """A certificate for a task that the node runs. Raises: InvalidInput, PermissionDenied."""
        await self._context.catch_up(request.state_index)
        state = self._context.state
        path = request.path
        alloc = own_alloc(state, request.node_id, request.secret_id, request.alloc_id)
        job = state.job_version(alloc.namespace, alloc.job_id, alloc.job_version)
        task = job.task(alloc.task_group, request.task) if job is not None else None
        if job is None or task is None or task.vault is None:
            raise PermissionDenied(f"allocation {alloc.id} has no task {request.task!r} with a vault block")
        names = rules.certified_names(request.arguments)
        job_id = job.principal_id
        grants = grants_for(self._grants(), task.vault, job.namespace, job_id)
        if lacking := not_granted(grants, path, names_of(request.arguments)):
            command = grant_command(task.vault, job.namespace, job_id, path, lacking)
            refusal = f"this job may not have a certificate for {', '.join(lacking)}; to allow it: {command}"
            return api.IssueResponse(index=state.index, refusal=refusal)
        name = authority_name(job.namespace, mount_of_issue(path))
        signed = self._authorities.sign(name, request.public_key, names, rules.lifetime_ns(request.arguments))
        authority = self._authorities.get(name)
        assert authority is not None, "it has just signed"
        return api.IssueResponse(
            index=state.index, certificate=signed.certificate, issuing_ca=authority.signing_root.certificate
        )

"""ACL.*: policies and roles, and the question what a caller may do."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.api import catalog as api
from daemon.api.access import Capable, refuse
from daemon.api.rights import needed, variable_name
from daemon.model.acl import AclRole, Link, ParsedPolicy, Policy, PolicyStub, as_kind, check_name, check_text
from daemon.model.capabilities import ALL, KIND_OF, KINDS
from daemon.model.errors import InvalidInput, NotFound
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import blocking, namespace_of, page
from daemon.state.commands import AclDelete, PolicyPut, RolePut


class PolicyEndpoints(Endpoints):
    """Handlers about policies and roles."""

    # ---- policies ----

    @handles(api.POLICY_PUT)
    async def put_policy(self, request: api.PolicyPutRequest, call: Call) -> api.Empty:
        """Create or replace a policy. Raises: InvalidInput, with the lines of its mistakes."""
        from daemon.jobspec.policy_file import read_policy

        self._context.need_acls()
        policy, attached = request.policy, request.policy.job_acl
        check_name("policy", policy.name)
        check_text("description", policy.description)
        if attached is not None:
            parts = (attached.namespace, attached.job_id, attached.group, attached.task)
            if not attached.namespace or any(inner and not outer for outer, inner in pairwise(parts)):
                raise InvalidInput("a policy for a task must also name its group, its job and its namespace")
        parsed = as_kind(ParsedPolicy, policy, parsed=await in_thread(read_policy, policy.rules, policy.name))
        changes = await self._context.propose(PolicyPut(time_ns=self._context.clock.now_ns(), policy=parsed))
        return api.Empty(index=changes.index)

    @handles(api.POLICY_DELETE)
    async def delete_policy(self, request: api.NameWrite, call: Call) -> api.Empty:
        """Delete a policy. Tokens and roles keep its name, and get its rules back if it is created again."""
        return await self._delete("acl_policies", self._policy(request.name, call).name)

    @handles(api.POLICY_LIST)
    async def list_policies(self, request: api.Query, call: Call) -> api.PolicyListResponse:
        """All policies for a management token, and for any other its own."""
        return await blocking(
            self._context, request, lambda: self._page(self._policies(call), request), "policies"
        )

    @handles(api.POLICY_SELF)
    async def own_policies(self, request: api.Query, call: Call) -> api.PolicyListResponse:
        """The policies of the caller's token or task."""
        self._context.need_acls()
        return self._page(call.rights.policies, request)

    @handles(api.POLICY_GET)
    async def get_policy(self, request: api.NameQuery, call: Call) -> api.PolicyResponse:
        """One policy."""

        def read() -> api.PolicyResponse:
            policy = self._policy(request.name, call)
            return api.PolicyResponse(index=policy.modify_index, policy=as_kind(Policy, policy))

        return await blocking(self._context, request, read, "policies")

    def _policies(self, call: Call) -> Iterable[ParsedPolicy]:
        self._context.need_acls()
        return (
            self._context.state.acl.policies.values() if call.rights.is_management else call.rights.policies
        )

    def _policy(self, name: str, call: Call) -> ParsedPolicy:
        found = next((each for each in self._policies(call) if each.name == name), None)
        if found is None:
            call.require("cluster:manage")
            raise NotFound(
                f"ACL policy not found: {name!r}; `encamp acl policy list` lists them", policy=name
            )
        return found

    def _page(self, policies: Iterable[ParsedPolicy], request: api.Query) -> api.PolicyListResponse:
        found = sorted(
            (each for each in policies if each.name.startswith(request.prefix)), key=lambda each: each.name
        )
        taken, token = page(found, lambda each: each.name, request)
        stubs = tuple(as_kind(PolicyStub, each) for each in taken)
        return api.PolicyListResponse(index=self._index, policies=stubs, next_token=token)

    # ---- roles ----

    @handles(api.ROLE_PUT)
    async def put_role(self, request: api.RolePutRequest, call: Call) -> api.RoleResponse:
        """Create or replace a role. A policy that it lists already may have been deleted since."""
        role, stored = request.role, self._context.state.acl.roles.get(request.role.id)
        listed = {link.name for link in stored.policies} if stored is not None else set()
        names = dict.fromkeys(
            link.name if link.name in listed else self._policy(link.name, call).name for link in role.policies
        )
        check_name("role", role.name)
        check_text("description", role.description)
        if not names:
            raise InvalidInput("a role needs at least one policy")
        role = replace(
            role, id=role.id or self._context.ids.new(), policies=tuple(Link(name=each) for each in names)
        )
        command = RolePut(time_ns=self._context.clock.now_ns(), role=role, is_update=bool(request.role.id))
        changes = await self._context.propose(command)
        return api.RoleResponse(index=changes.index, role=self._context.state.acl.roles.get(role.id) or role)

    @handles(api.ROLE_DELETE)
    async def delete_role(self, request: api.IdWrite, call: Call) -> api.Empty:
        """Delete a role; its tokens lose its policies."""
        return await self._delete("acl_roles", self._role("id", request.id, call).role.id)

    @handles(api.ROLE_LIST)
    async def list_roles(self, request: api.Query, call: Call) -> api.RoleListResponse:
        """All roles for a management token, and for any other its own."""

        def read() -> api.RoleListResponse:
            found = (each for each in self._roles(call) if each.id.startswith(request.prefix))
            taken, token = page(sorted(found, key=lambda each: each.name), lambda each: each.name, request)
            return api.RoleListResponse(index=self._index, roles=tuple(taken), next_token=token)

        return await blocking(self._context, request, read, "policies")

    @handles(api.ROLE_GET)
    async def get_role(self, request: api.IdQuery, call: Call) -> api.RoleResponse:
        """One role."""
        return await blocking(self._context, request, lambda: self._role("id", request.id, call), "policies")

    @handles(api.ROLE_GET_BY_NAME)
    async def get_role_by_name(self, request: api.NameQuery, call: Call) -> api.RoleResponse:
        """One role."""
        return await blocking(
            self._context, request, lambda: self._role("name", request.name, call), "policies"
        )

    def _roles(self, call: Call) -> Iterable[AclRole]:
        self._context.need_acls()
        acl = self._context.state.acl
        if call.rights.is_management:
            return acl.roles.values()
        token = acl.tokens.get(call.bearer.id) if call.bearer is not None else None
        return acl.roles_of(token) if token is not None else ()

    def _role(self, field: str, value: str, call: Call) -> api.RoleResponse:
        found = next((each for each in self._roles(call) if getattr(each, field) == value), None)
        if found is None:
            call.require("cluster:manage")
            raise NotFound(
                f"ACL role not found: no role has the {field} {value!r}; `encamp acl role list` lists them"
            )
        return api.RoleResponse(index=found.modify_index, role=found)

    @property
    def _index(self) -> int:
        return max(1, self._context.state.table_index("policies"))

    async def _delete(self, table: str, key: str) -> api.Empty:
        command = AclDelete(time_ns=self._context.clock.now_ns(), table=table, keys=(key,))
        return api.Empty(index=(await self._context.propose(command)).index)

    # ---- what may I do? ----

    @handles(api.ACL_CHECK)
    async def check(self, request: api.CheckRequest, call: Call) -> api.CheckResponse:
        """Whether the caller may call an operation or has a capability, and by which rule."""
        verdicts = []
        for asked, capability in _capabilities(request.operation):
            if request.enforce and not call.rights.has_somewhere(capability):
                why = f"it needs {needed(capability, '*')}, which {self._context.who(call)} lacks"
                refuse(asked, why, capability=capability)
            kind = KIND_OF.get(capability, "")
            namespace = namespace_of(request.namespace)
            name = {
                "namespace": namespace,
                "variables": variable_name(namespace, request.name.strip("/")),
            }.get(kind, request.name if kind and KINDS[kind].is_named else "")
            verdicts.append(
                api.Verdict(
                    operation=asked,
                    allowed=call.rights.has(capability, name),
                    needs=needed(capability, name),
                    reason=call.rights.reason(capability, name),
                )
            )
        return api.CheckResponse(index=self._index, caller=self._context.who(call), verdicts=tuple(verdicts))


def _capabilities(asked: str) -> list[tuple[str, str]]:
    """The operations that a question is about, each with its capability. Raises: InvalidInput."""
    known = {
        name: each.needs.capability
        for name, each in sorted(api.OPERATIONS.items())
        if isinstance(each.needs, Capable)
    }
    if not asked:
        return list(known.items())
    if asked in ALL:
        return [(asked, asked)]
    if granted := KINDS["namespace"].words.get(asked):
        return [(each, each) for each in granted]
    found = [(name, capability) for name, capability in known.items() if name.lower() == asked.lower()]
    if not found:
        raise InvalidInput(
            f"{asked!r} is neither an operation, such as Job.Register, nor a capability, such as read-logs; "
            "`encamp acl check` without an argument lists the operations"
        )
    return list(found)

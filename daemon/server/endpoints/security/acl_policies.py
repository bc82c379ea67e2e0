"""ACL.*: policies and roles, and the question what a caller may do."""

from collections.abc import Iterable
from itertools import pairwise
from typing import Any

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.api import catalog as api
from daemon.api.access import Capable, refuse
from daemon.api.rights import needed, variable_name
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.security.acl import (
    AclRole,
    Link,
    ParsedPolicy,
    Policy,
    PolicyStub,
    as_kind,
    check_name,
    check_text,
)
from daemon.model.security.capabilities import ALL, KIND_OF, KINDS
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.authorize import deciding_capability
from daemon.server.endpoints.resource import ResourceEndpoints
from daemon.server.queries import blocking, namespace_of
from daemon.state.commands import PolicyPut, RolePut
lazy from daemon.jobspec.policy_file import read_policy


class PolicyEndpoints(ResourceEndpoints):
    """Handlers about policies. Tokens and roles keep the name of a deleted one, and get its rules if it returns."""

    resource = api.POLICIES

    def visible(self, request: Any, call: Call) -> Iterable[ParsedPolicy]:
        """All policies for a management token, and for any other its own."""
        self._context.need_acls()
        return self._table.values() if call.rights.is_management else call.rights.policies

    def find(self, key: str, call: Call) -> Any:
        """Only a management token learns that a policy does not exist."""
        found = next((each for each in self.visible(None, call) if each.name == key), None)
        if found is None:
            call.require("cluster:manage")
        return self._found(found, key, policy=key)

    def listed(self, row: ParsedPolicy) -> PolicyStub:
        """Without its rules."""
        return as_kind(PolicyStub, row)

    def shown(self, row: ParsedPolicy) -> Policy:
        """With its rules as text only."""
        return as_kind(Policy, row)

    async def put(self, request: api.PolicyPutRequest, call: Call) -> api.Empty:
        """Create or replace a policy. Raises: InvalidInput, with the lines of its mistakes."""
        self._context.need_acls()
        policy = request.policy
        attached = request.policy.job_acl
        check_name("policy", policy.name)
        check_text("description", policy.description)
        if attached is not None:
            parts = (attached.namespace, attached.job_id, attached.group, attached.task)
            if not attached.namespace or any(inner and not outer for outer, inner in pairwise(parts)):
                raise InvalidInput("a policy for a task must also name its group, its job and its namespace")
        parsed = as_kind(ParsedPolicy, policy, parsed=await in_thread(read_policy, policy.rules, policy.name))
        return await self._commit(PolicyPut(time_ns=self._context.clock.now_ns(), policy=parsed))

    @handles(api.POLICY_SELF)
    async def own_policies(self, request: api.Query, call: Call) -> Any:
        """The policies of the caller's token or task."""
        self._context.need_acls()
        return self._list_answer(call.rights.policies, request)

    @handles(api.ACL_CHECK)
    async def check(self, request: api.CheckRequest, call: Call) -> api.CheckResponse:
        """Whether the caller may call an operation or has a capability, and by which rule."""
        verdicts = []
        for asked, capability in _capabilities(request.operation):
            is_denied_everywhere = not call.rights.has_somewhere(capability)
            if request.enforce and is_denied_everywhere:
                why = f"it needs {needed(capability, '*')}, which {self._context.who(call)} lacks"
                refuse(asked, why, capability=capability)
            name = _object_name(capability, request)
            capability = deciding_capability(call.rights, capability, name)
            verdicts.append(
                api.Verdict(
                    operation=asked,
                    allowed=call.rights.has(capability, name),
                    needs=needed(capability, name),
                    reason=call.rights.reason(capability, name),
                    is_denied_everywhere=is_denied_everywhere,
                )
            )
        return api.CheckResponse(index=self._index, caller=self._context.who(call), verdicts=tuple(verdicts))


class RoleEndpoints(ResourceEndpoints):
    """Handlers about roles."""

    resource = api.ROLES
    order = "name"

    def visible(self, request: Any, call: Call) -> Iterable[AclRole]:
        """All roles for a management token, and for any other its own."""
        self._context.need_acls()
        acl = self._context.state.acl
        if call.rights.is_management:
            return acl.roles.values()
        token = acl.tokens.get(call.bearer.id) if call.bearer is not None else None
        return acl.roles_of(token) if token is not None else ()

    def find(self, key: str, call: Call, field: str = "id") -> AclRole:
        """Only a management token learns that a role does not exist."""
        found = next((each for each in self.visible(None, call) if getattr(each, field) == key), None)
        if found is None:
            call.require("cluster:manage")
            raise NotFound(
                f"ACL role not found: no role has the {field} {key!r}; `encamp acl role list` lists them"
            )
        return found

    async def put(self, request: api.RolePutRequest, call: Call) -> api.RoleResponse:
        """Create or replace a role. Only the policies that are added to it must exist."""
        role = request.role
        stored = self._context.state.acl.roles.get(request.role.id)
        listed = {link.name for link in stored.policies} if stored is not None else set()
        policies = PolicyEndpoints(self._parts)
        names = dict.fromkeys(link.name for link in role.policies)
        for name in names:
            if name not in listed:
                policies.find(name, call)  # raises NotFound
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

    @handles(api.ROLE_GET_BY_NAME)
    async def get_by_name(self, request: api.NameQuery, call: Call) -> Any:
        """One role."""
        return await blocking(
            self._context, request, lambda: self._answer(self.find(request.name, call, "name")), "policies"
        )


def _capabilities(asked: str) -> list[tuple[str, str]]:
    """The (label, capability) pairs to check. Raises: InvalidInput.

    `asked` is a capability, a policy's shorthand for several, the name of an operation, or "" for all operations.
    """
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


def _object_name(capability: str, request: api.CheckRequest) -> str:
    """The name of the object on which to check a capability; "" if it applies to no named object."""
    kind = KIND_OF.get(capability, "")
    namespace = namespace_of(request.namespace)
    if kind == "namespace":
        return namespace
    if kind == "variables":
        return variable_name(namespace, request.name.strip("/"))
    return request.name if kind and KINDS[kind].is_named else ""

"""Rights: the capabilities that a key or a set of policies grants, and the rules that decide about them. Pure.

Theory: rules with the same label are merged, whichever policies they come from, and `deny` wins among them. For a name,
only one label counts: the name itself, or else the matching pattern with the most characters besides `*`.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

from daemon.model.security.capabilities import ALL, DENY, IMPLIED_MARK, KIND_OF, KINDS, words_for
lazy from daemon.model.patterns import matches_parts
lazy from daemon.model.security.variable import paths_of_job

if TYPE_CHECKING:
    from daemon.model.security.acl import ParsedPolicy, Rule, Workload

#: names whose matching rule is remembered; callers choose the names.
_REMEMBERED_MAX = 1024
#: joins namespace and path in the name of a variable.
_JOINT = "\0"
_OF_NAMESPACES = frozenset(each for each in ALL if KIND_OF.get(each) == "namespace")
_OF_OWN_VARIABLES = ("read-variables", "list-variables")


class Grant(NamedTuple):
    """What the rules with one label allow together."""

    capabilities: frozenset[str] = frozenset()
    is_denied: bool = False
    #: each with the name of its policy.
    rules: tuple[tuple[str, Rule], ...] = ()


_NOTHING = Grant()


class _Labels:
    """The rules of one kind, by their labels."""

    def __init__(self, rules: list[tuple[str, Rule]]) -> None:
        by_label: dict[str, list[tuple[str, Rule]]] = {}
        for policy, rule in rules:
            label = variable_name(rule.name, rule.path) if rule.kind == "variables" else rule.name
            by_label.setdefault(label, []).append((policy, rule))
        self.exact = {label: _merged(found) for label, found in by_label.items()}
        # the pattern with the most characters besides `*` comes first
        patterns = sorted(
            (label for label in by_label if "*" in label),
            key=lambda label: (label.count("*") - len(label), label),
        )
        self._patterns = [(pattern.split("*"), self.exact[pattern]) for pattern in patterns]
        self._matched: dict[str, Grant] = {}

    def match(self, name: str) -> Grant:
        """The rules that count for a name."""
        found = self.exact.get(name) or self._matched.get(name)
        if found is None:
            if len(self._matched) >= _REMEMBERED_MAX:
                self._matched.clear()
            matching = (grant for parts, grant in self._patterns if matches_parts(parts, name))
            found = self._matched[name] = next(matching, _NOTHING)
        return found


def _merged(rules: list[tuple[str, Rule]]) -> Grant:
    denying = tuple(each for each in rules if DENY in each[1].words)
    if denying:
        return Grant(is_denied=True, rules=denying)
    return Grant(frozenset(each for _, rule in rules for each in _granted_by(rule)), rules=tuple(rules))


def _granted_by(rule: Rule) -> Iterable[str]:
    return (
        each
        for word in rule.words
        for each in KINDS[rule.kind].words.get(word.removeprefix(IMPLIED_MARK), ())
    )


def variable_name(namespace: str, path: str) -> str:
    """The name by which `Rights.has` and the rules identify a variable."""
    return f"{namespace}{_JOINT}{path}"


class Rights:
    """What a caller may do. It never changes; callers with the same policies share one."""

    def __init__(
        self,
        everywhere: frozenset[str] = frozenset(),
        policies: Iterable[ParsedPolicy] = (),
        *,
        workload: Workload | None = None,
        reads_all_variables: bool = False,
    ) -> None:
        """`everywhere`: capabilities that need no rule. `workload`: the task whose rights these are;
        `reads_all_variables`: it may read all those of its namespace."""
        self.everywhere = everywhere
        self.policies = tuple(policies)
        self.workload = workload
        self._reads_all_variables = reads_all_variables
        by_kind: dict[str, list[tuple[str, Rule]]] = {}
        for policy in self.policies:
            for rule in policy.parsed:
                by_kind.setdefault(rule.kind, []).append((policy.name, rule))
        self._kinds = {kind: _Labels(rules) for kind, rules in by_kind.items()}
        #: nothing has to be filtered for this caller.
        self.sees_all_namespaces = "read-job" in everywhere

    @property
    def is_management(self) -> bool:
        """Whether the caller may do everything."""
        return "cluster:manage" in self.everywhere

    def has(self, capability: str, name: str = "") -> bool:
        """Whether the caller has a capability for a namespace, a node pool, a host volume, or a `variable_name`."""
        if capability in self.everywhere or capability in self.grant(capability, name).capabilities:
            return True
        return self.workload is not None and self._has_implicitly(self.workload, capability, name)

    def has_variable(
        self, capability: str, namespace: str, path: str, shared_with: Iterable[str] = ()
    ) -> bool:
        """Like `has`, for a variable, which may name jobs that it is shared with."""
        name = variable_name(namespace, path)
        if self.has(capability, name):
            return True
        if self.workload is None or self.workload.job_id not in shared_with:
            return False
        return self._has_implicitly(self.workload, capability, name, is_shared=True)

    def _has_implicitly(self, own: Workload, capability: str, name: str, *, is_shared: bool = False) -> bool:
        """Whether a task has a capability without any policy.

        A task may read the services of its namespace, and its own and shared variables. Only a `deny` rule
        for the exact path of a variable overrides that.
        """
        if capability not in _OF_OWN_VARIABLES:
            return capability == "read-services" and name == own.namespace
        namespace, _, path = name.partition(_JOINT)
        rules = self._kinds.get("variables")
        is_denied = rules is not None and rules.exact.get(name, _NOTHING).is_denied
        if namespace != own.namespace or is_denied:
            return False
        return is_shared or self._reads_all_variables or path in paths_of_job(own.job_id, own.group, own.task)

    def grant(self, capability: str, name: str = "") -> Grant:
        """The rules that decide about a capability for this name."""
        kind = KIND_OF.get(capability, "")
        if kind == "variables":
            # a rule that denies a namespace also denies its variables
            namespace_grant = self.grant("read-job", name.partition(_JOINT)[0])
            if namespace_grant.is_denied:
                return namespace_grant
        rules = self._kinds.get(kind)
        return rules.match(name) if rules is not None else _NOTHING

    def has_somewhere(self, capability: str) -> bool:
        """Whether the caller has a capability for any name at all."""
        rules = self._kinds.get(KIND_OF.get(capability, ""))
        return (
            capability in self.everywhere
            or (rules is not None and any(capability in each.capabilities for each in rules.exact.values()))
            or (self.workload is not None and capability in (*_OF_OWN_VARIABLES, "read-services"))
        )

    def lists_in(self, capability: str, namespace: str) -> bool:
        """Whether the caller may read some objects of a kind, when it asks about a namespace or about all (`*`)."""
        kind = KIND_OF.get(capability)
        if namespace == "*" or kind not in ("namespace", "variables"):
            return self.has_somewhere(capability)
        return self.has(capability, namespace) or (kind == "variables" and self.lists_variables_in(namespace))

    def lists_variables_in(self, namespace: str) -> bool:
        """Whether the caller may list some variables of a namespace."""
        if self.workload is not None and self.workload.namespace == namespace:
            return True
        rules = self._kinds.get("variables")
        if rules is None:
            return False
        for label, grant in rules.exact.items():
            pattern = label.partition(_JOINT)[0]
            if "list-variables" in grant.capabilities and matches_parts(pattern.split("*"), namespace):
                return True
        return False

    def has_any(self, namespace: str) -> bool:
        """Whether the caller has some capability in a namespace. If not, it must not learn what is in there."""
        return self.sees_all_namespaces or bool(self.grant("read-job", namespace).capabilities)

    def in_namespace(self, namespace: str) -> list[str]:
        """The caller's capabilities in a namespace, without those of variables."""
        return sorted(each for each in _OF_NAMESPACES if self.has(each, namespace))

    def reason(self, capability: str, name: str = "") -> str:
        """Why `has` answers as it does, for people."""
        grant = self.grant(capability, name)
        if capability in self.everywhere:
            return "it may do everything" if self.is_management else "it needs no rule for that"
        if capability in grant.capabilities:
            policy, rule = next(each for each in grant.rules if capability in _granted_by(each[1]))
            return f"the rule {rule} of policy {policy!r} (line {rule.line}) grants it"
        if self.has(capability, name):
            return "every task may read its own variables, and the services of its namespace"
        if not grant.rules:
            names = ", ".join(policy.name for policy in self.policies)
            return f"no rule of its policies ({names}) matches" if names else "it has no policies"
        policy, rule = grant.rules[0]
        verb = "denies" if grant.is_denied else "is the closest match, and does not grant"
        return f"the rule {rule} of policy {policy!r} (line {rule.line}) {verb} it"


def needed(capability: str, name: str = "") -> str:
    """A capability in the words of a policy."""
    kind = KIND_OF.get(capability)
    if kind is None:
        return "a management token" if capability == "cluster:manage" else "a token"
    words = words_for(capability)
    if not KINDS[kind].is_named:
        level = next(word for word in words if word in KINDS[kind].shorthands)
        return f'the rule {kind} {{ policy = "{level}" }}'
    return f"the capability {' or '.join(words)} {_place(kind, name)}"


def _place(kind: str, name: str) -> str:
    if kind == "namespace":
        return "in any namespace" if name == "*" else f"in namespace {name!r}"
    if kind == "variables":
        namespace, _, path = name.partition(_JOINT)
        variables = f"the variable {path!r}" if path else "variables"
        return f"for {variables} in namespace {namespace!r}"
    return f"for the {kind.replace('_', ' ')} {name!r}"

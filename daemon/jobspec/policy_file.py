"""Reads the rules of an ACL policy, in HCL or JSON. The limits of size and nesting are those of job files. Pure."""

import re
from collections.abc import Iterator

from daemon.jobspec.diagnostics import nearest, ordered, render
from daemon.jobspec.read import read_file
from daemon.jobspec.schema.blocks import BlockDef, Child, Key
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.jobspec.support import Support
from daemon.model.errors import InvalidInput
from daemon.model.security.acl import Rule
from daemon.model.security.capabilities import DENY, IMPLIED, IMPLIED_MARK, KINDS

RULES_MAX = 2000
_LABEL = re.compile(r"[\w*-]{1,128}", re.ASCII)
_PATH_LABEL = re.compile(r"[\w*~-][\w*~/-]{0,127}", re.ASCII)
_CAPABILITIES = Key("capabilities", kind="strings")
_VARIABLES = BlockDef(
    "variables", (), (Child("path", BlockDef("path", (_CAPABILITIES,)), many=True, labels=1),)
)


def _child(kind: str) -> Child:
    keys = (Key("policy", kind="string"), *([_CAPABILITIES] if KINDS[kind].lists_words else []))
    inner = (Child("variables", _VARIABLES),) if kind == "namespace" else ()
    is_named = KINDS[kind].is_named
    return Child(kind, BlockDef(kind, keys, inner), many=is_named, labels=int(is_named))


_POLICY = BlockDef("policy", (), tuple(_child(kind) for kind in KINDS if kind != "variables"))


def read_policy(text: str | bytes, name: str) -> tuple[Rule, ...]:
    """The rules in a text. Raises: InvalidInput, with every mistake and its line."""
    document, reader = read_file(text, name), Reader(support=Support())
    rules: list[Rule] = []
    if document.body is not None:
        for each in document.body.blocks:
            if each.type == "namespace" and not each.labels:
                each.labels = [("default", each.range)]
        fields = reader.whole(_POLICY, document.body)
        rules = list(_rules(fields, reader))
        if not 0 < len(rules) <= RULES_MAX and not reader.found:
            reader.report(f"a policy has 1 to {RULES_MAX} rules, and this one has {len(rules)}", fields.range)
    if errors := ordered(each for each in (*document.found, *reader.found) if each.is_error):
        raise InvalidInput(f"the policy is not valid, and nothing was changed:\n\n{render(errors)}")
    return tuple(sorted(rules, key=lambda rule: rule.line))


def _rules(policy: Fields, reader: Reader) -> Iterator[Rule]:
    for kind, blocks in policy.blocks.items():
        for block in blocks:
            if KINDS[kind].is_named and not _LABEL.fullmatch(block.label):
                advice = "use 1 to 128 letters, digits, and - _ *"
                reader.report(f"{block.label[:140]!r} cannot match a {kind}", block.labels[0][1], advice)
            yield Rule(kind=kind, name=block.label, words=_words(kind, block, reader), line=block.range.line)
            variables = block.one("variables")
            for path in variables.blocks.get("path", ()) if variables is not None else ():
                if not _PATH_LABEL.fullmatch(path.label):
                    advice = "use 1 to 128 letters, digits, and - _ ~ / *, without a slash at the beginning"
                    reader.report(f"{path.label[:140]!r} cannot match a path", path.labels[0][1], advice)
                words = _words("variables", path, reader)
                yield Rule(
                    kind="variables", name=block.label, path=path.label, words=words, line=path.range.line
                )


def _words(kind: str, block: Fields, reader: Reader) -> tuple[str, ...]:
    """The block's capabilities, and those that its `policy` stands for."""
    shorthands = KINDS[kind].shorthands | {DENY: (DENY,)}
    policy, words = block.values.get("policy"), list(block.values.get("capabilities", ()))
    for key, given, known in (
        ("capabilities", words, [*KINDS[kind].words, DENY]),
        ("policy", [] if policy is None else [policy], list(shorthands)),
    ):
        for word in given:
            if word not in known:
                advice = nearest(word, known) or f"use one of: {', '.join(sorted(known))}"
                what = "policy" if key == "policy" else "capability"
                reader.report(
                    f"{word[:140]!r} is not a {what} of {kind}", reader.places[*block.path, key], advice
                )
    words = [*shorthands.get(policy or "", ()), *words]
    implied = (each for word in words for each in IMPLIED.get(word, ()))
    return tuple(dict.fromkeys([*(IMPLIED_MARK + each for each in implied if each not in words), *words]))

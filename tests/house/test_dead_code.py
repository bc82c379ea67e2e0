"""Nothing in the source is unused, or used only by tests.

vulture compares names, and gives every unused definition a confidence of only 60%. Variables and attributes are left
out at that level: most of them are fields that a serializer reads, or settings of a library.
"""

from fnmatch import fnmatchcase
from pathlib import Path

from vulture import Vulture

from tests import ROOT

SOURCES = ("encamp", "daemon", "plugins", "gossip", "tui")
#: decorators that enter a function in a table.
REGISTERING = ["@applies", "@command", "@function", "@handles", "@hookimpl", "@hookspec", "@route"]
#: who uses it -> patterns of `file:name`.
USED_ELSEWHERE = {
    "Python": [
        "daemon/folders/parts.py:readinto",
        "daemon/cli/images/relay.py:readinto",
        *(f"daemon/{name}.py:__call__" for name in ("checkup", "aio/faults", "model/monitoring/fault")),
    ],
    "click": ["daemon/cli/framework.py:format_*", "daemon/cli/framework.py:get_help_option"],
    "http.server": [
        *(f"daemon/cli/oidc_callback.py:{name}" for name in ("do_GET", "log_message", "handle_error")),
        *(
            f"daemon/cli/images/receiver.py:{name}"
            for name in ("do_*", "log_message", "handle_error", "server_bind")
        ),
    ],
    "Patroni": ["daemon/postgres/store.py:*", "daemon/postgres/patroni_process.py:*"],
    "PyYAML": ["daemon/template/functions/yaml_text.py:ignore_aliases"],
    "pytest": ["plugins/kit.py:test_*", "plugins/pytest_option.py:pytest_*"],
    "Textual": ["tui/*:action_*", "tui/*:on_*", "tui/*:render_line", "tui/dialogs.py:_on_paste"],
    "a lookup by name": [
        "daemon/cli/commands/deployments.py:unblock",
        "daemon/jobspec/hcl/build.py:rule_*",
        "daemon/node/runner/hooks/*:*Hook",
        "plugins/hosts/inside.py:_make_devices",
        "tui/environment.py:edit",
        "tui/releases.py:delete_everything",
        "tui/releases.py:roll_back_with_data",
        "tui/variables.py:*_item",
    ],
    "users of the gossip library": [
        "gossip/shell/member.py:wait_joined",
        "gossip/shell/member.py:join_state",
        "gossip/memory/links.py:heal",
    ],
    "tests of an invariant that nothing else shows": [
        "gossip/wire/stream.py:buffered_bytes",
        "daemon/state/state.py:versions_in_use",
    ],
}


def unused(root: Path, names: tuple[str, ...]) -> set[str]:
    vulture = Vulture(ignore_decorators=REGISTERING)
    vulture.scavenge([root / name for name in names])
    return {
        f"{each.filename.relative_to(root)}:{each.name}"
        for each in vulture.get_unused_code(min_confidence=60)
        if each.confidence > 60 or each.typ not in ("variable", "attribute")
    }


def test_nothing_is_unused() -> None:
    found = unused(ROOT, SOURCES)
    excused = {
        pattern: {each for each in found if fnmatchcase(each, pattern)}
        for patterns in USED_ELSEWHERE.values()
        for pattern in patterns
    }
    dead = sorted(found.difference(*excused.values()))
    assert not dead, f"delete these, or say in USED_ELSEWHERE who uses them: {dead}"
    stale = [pattern for pattern, matches in excused.items() if not matches]
    assert not stale, f"remove from USED_ELSEWHERE: {stale}"


def test_an_unused_function_is_seen(tmp_path: Path) -> None:
    (tmp_path / "a.py").write_text("def dead(): used()\ndef used(): pass\n@handles(1)\ndef entered(): pass\n")
    assert unused(tmp_path, ("a.py",)) == {"a.py:dead"}

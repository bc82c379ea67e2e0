"""`encamp var import -consul`. tests/interop has the import from a real Vault."""

import base64
import json
from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.api import catalog as api
from daemon.cli.migration.secret_stores import consul_export
from daemon.model.errors import InvalidInput
from daemon.model.security.variable import Variable
from tests.support.banks import examples

OLD = Variable(path="app/db", items={"user": "app", "kept": "k"}, jobs=("web",), modify_index=7)


@pytest.fixture
def imports(agent, encamp, tmp_path):
    agent.on(
        api.VARIABLE_GET,
        lambda request: api.VariableGetResponse(variable=OLD if request.path == OLD.path else None),
    )
    agent.on(api.VARIABLE_PUT, api.Empty(index=8))

    def run(keys, *options, encoding="utf-8"):
        rows = [
            {"key": key, "flags": 0, "value": base64.b64encode(value).decode()} for key, value in keys.items()
        ]
        (tmp_path / "kv.json").write_text(json.dumps(rows), encoding)
        done = encamp("var", "import", "-consul", str(tmp_path / "kv.json"), "-json", *options)
        written = {
            each.path: (each.items, each.jobs, each.check_index) for each in agent.called(api.VARIABLE_PUT)
        }
        return done.code, {row["Path"]: row["Outcome"] for row in json.loads(done.out)}, written

    return run


def test_keys_become_the_items_that_key_reads(imports):
    keys = {"app/": b"", "app/db/host": b"h", "domain": b"d", "a b/c": b"", "app/logo/png": b"\xff"}
    assert imports(keys, "-job", "api", encoding="utf-16") == (
        2,
        {"a b": "refused", "app/db": "copied", "nomad/jobs": "copied", "app/logo/png": "refused"},
        {
            "app/db": ({**OLD.items, "host": "h"}, ("web", "api"), 7),
            "nomad/jobs": ({"domain": "d"}, ("api",), 0),
        },
    )


def test_nothing_is_overwritten_without_force(imports):
    assert imports({"app/db/user": b"app"}) == (0, {"app/db": "unchanged"}, {})
    assert imports({"app/db/user": b"new"}) == (2, {"app/db": "refused"}, {})
    assert imports({"app/db/user": b"new"}, "-force", "-dry-run") == (0, {"app/db": "would be copied"}, {})
    assert imports({"app/db/user": b"new"}, "-force")[2]["app/db"][0] == {"user": "new", "kept": "k"}


FIELDS = st.dictionaries(
    st.sampled_from(["key", "Key", "value", "Value"]), st.none() | st.integers() | st.text("a/=\ud800é")
)


@settings(max_examples=examples(50, 3000), deadline=None)
@given(st.binary() | st.lists(FIELDS | st.integers()).map(lambda rows: json.dumps(rows).encode()))
def test_any_file_is_an_export_or_an_error(data):
    with suppress(InvalidInput):
        assert all(each.items or each.remark for each in consul_export("file", data))

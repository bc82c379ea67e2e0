"""`secret` without a real Vault: which variable it reads, and in which shape."""

from datetime import UTC, datetime

import pytest
from msgspec.structs import replace

from daemon.api.templates import Found, SourceKind
from daemon.model.security.variable import Variable
from daemon.model.security.vault import Vault, VaultSettings, placement
from daemon.node.templates.data import Data
from daemon.node.templates.secrets import VaultView
from daemon.template.faults import TemplateFault, Waits
from daemon.template.render import Options, read, render
from tests.support.nodekit import make_job, make_task, running, until
from tests.support.templatekit import Sources, events, template

PATHS = ("kv/a", "kv/a/data/b", "kv/a/b", "kv/c/data/d", "vault-nomad/jobs/web", "nomad/jobs/web", "a.b/c")


def rendered(text, vault=VaultView(is_real=False)):  # noqa: B008
    known = {}
    while True:
        data = Data(
            known, env={}, now=datetime.now(UTC), seed=b"", keys={}, namespace="default", region="global",
            reader=("default", "web"), read_file=str, interfaces=list, vault=vault,
        )  # fmt: skip
        try:
            found = render(read(text, Options()), data, Options(strict=True))
        except Waits:
            found = None
        if data.is_complete:
            return found
        for key in data.asked:
            paths = [
                each
                for each in PATHS
                if each == key.name or (key.kind == SourceKind.VARIABLES and each.startswith(key.name))
            ]
            variables = tuple(Variable(path=each, items={"k": each}, modify_index=7) for each in paths)
            known[key] = Found(at=0, index=1, variables=variables)


@pytest.mark.parametrize(
    ("path", "with_block", "without"),
    [
        ("kv/data/a", "kv/a", "kv/a"),
        ("/a.b/data/c", "a.b/c", "a.b/c"),
        ("kv/data/a/data/b", "kv/a/data/b", "kv/a/data/b"),
        ("kv/c/data/d", "kv/c/data/d", "kv/c/data/d"),
        # what released versions have read stays, for the tasks that they could run
        ("kv/a/data/b", "kv/a/data/b", "kv/a/b"),
        ("nomad/jobs/web", "vault-nomad/jobs/web", "nomad/jobs/web"),
    ],
)
def test_the_variable_of_a_secret(path, with_block, without):
    text = f'{{{{ with secret "{path}" }}}}{{{{ .Data.k }}}}{{{{ end }}}}'
    assert (rendered(text), rendered(text, None)) == (with_block, without)


def test_both_shapes_are_answered_and_only_the_items_are_listed():
    text = """{{ with secret "kv/a" }}{{ .Data.k }} {{ .Data.data.k }} {{ index .Data "data" "k" }}
    {{ .Data.metadata.version }} {{ .Data | toJSON }} {{ range $k, $v := .Data }}{{ $k }}{{ end }}
    {{ len .Data }}{{ end }} {{ secrets "kv/metadata/a" }}"""
    assert rendered(text).split() == ["kv/a", "kv/a", "kv/a", "7", '{"k":"kv/a"}', "k", "1", "[b", "data/]"]


@pytest.mark.parametrize("call", ['"kv/a?version=1"', '"transit/encrypt/a" "b=c"'])
def test_what_needs_a_real_vault_is_an_error(call):
    with pytest.raises(TemplateFault, match="needs a real Vault"):
        rendered(f"{{{{ secret {call} }}}}")


@pytest.mark.parametrize("is_configured", [True, False])
async def test_a_task_for_a_real_vault_waits_for_it_and_reads_no_variable(tmp_path, is_configured):
    """Either the node's configuration says so, or the constraint from the servers."""

    class Signing(Sources):
        async def on_Node_SignIdentities(self, request):
            return replace(await super().on_Node_SignIdentities(request), tokens={"vault_default": "a.b.c"})

    server, task = Signing(), make_task(vault=Vault(), templates=(template('{{ secret "kv/a" }}'),))
    server.write("kv/a", k="v")
    async with running(tmp_path, server, vaults={"default": VaultSettings()} if is_configured else {}):
        alloc = server.place(make_job(task, constraints=() if is_configured else (placement(Vault()),)))
        (said,) = await until(lambda: events(server, alloc, "Vault"))
        assert said.startswith(
            "The Vault token cannot be obtained: the configuration of this node has no vault block"
        )
        assert not server.asked and server.allocs[alloc].client_status == "pending"


def test_arguments_that_are_not_text_are_an_error():
    with pytest.raises(TemplateFault, match="must be UTF-8 text"):
        rendered(r'{{ secret "pki/issue/a" "common_name=\xff" }}')

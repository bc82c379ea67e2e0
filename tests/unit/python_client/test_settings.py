"""The Python client finds the same cluster as the command, and refuses the same settings."""

import itertools
import json
import os

import pytest
from encamp_client import Client, InvalidInput, NotFound
from encamp_client.settings import Settings

from daemon.cli.connection.settings import Settings as CommandSettings

CONTEXTS = {
    "first": {
        "address": "https://one:4646,https://two:4646",
        "servers": ["https://two:4646", "https://three:4646"],
        "token": "first-token",
        "namespace": "first",
        "tls": {"ca-cert": "first.pem", "tls-server-name": "first"},
    },
    "second": {"address": "https://second:4646", "region": "second"},
    "tokenless": {"namespace": "third"},
}
ARGUMENTS = [{}, {"address": "https://given"}, {"token": "given", "namespace": "given", "region": "given"}]
VARIABLES = [
    {"ENCAMP_ADDR": "https://variable"},
    {"ENCAMP_CONTEXT": "second"},
    {"ENCAMP_TOKEN": "variable\n", "ENCAMP_NAMESPACE": "variable", "ENCAMP_CACERT": "variable.pem"},
    {
        "NOMAD_ADDR": "https://nomad",
        "NOMAD_TOKEN": "nomad",
        "NOMAD_REGION": "nomad",
        "NOMAD_SKIP_VERIFY": "1",
    },
]


@pytest.fixture(autouse=True)
def contexts_file(tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith(("ENCAMP_", "NOMAD_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    path = tmp_path / "encamp/contexts.json"
    path.parent.mkdir()
    path.touch(0o600)
    return path


def environments():
    for count in range(len(VARIABLES) + 1):
        for chosen in itertools.combinations(VARIABLES, count):
            yield {name: value for variables in chosen for name, value in variables.items()}


def values_of(settings):
    return settings.address, settings.token, settings.namespace, settings.region, settings.tls


@pytest.mark.parametrize("current", ["", "first"])
@pytest.mark.parametrize("context", ["", "none", *CONTEXTS])
def test_the_precedence_is_that_of_the_command(contexts_file, tmp_path, current, context):
    contexts_file.write_text(json.dumps({"current": current, "contexts": CONTEXTS}), "utf-8-sig")
    for arguments, variables in itertools.product(ARGUMENTS, environments()):
        environment = variables | {"XDG_CONFIG_HOME": str(tmp_path)}
        of_command = CommandSettings(**arguments)
        of_command.context = context
        of_command.merge_environment(environment)
        of_client = Settings(**arguments)
        of_client.complete(context, environment)
        assert values_of(of_client) == values_of(of_command), (arguments, variables)


def test_an_unknown_context_names_the_known_ones(contexts_file):
    contexts_file.write_text(json.dumps({"contexts": CONTEXTS}))
    with pytest.raises(NotFound, match=r"no context 'prod' .*known: first, second, tokenless"):
        Client("prod")


@pytest.mark.parametrize("text", ["{", "[]", '{"contexts": {"a": 1}}'])
def test_a_damaged_file_is_named(contexts_file, text):
    contexts_file.write_text(text)
    with pytest.raises(InvalidInput, match="contexts.json.*repair or remove"):
        Client()


def test_tokens_that_other_users_can_read_are_refused(contexts_file):
    contexts_file.write_text(json.dumps({"contexts": CONTEXTS}))
    contexts_file.chmod(0o644)
    with pytest.raises(InvalidInput, match="chmod 600"):
        Client("second")


@pytest.mark.parametrize(
    ("arguments", "explanation"),
    [
        ({"address": "ipc:///absent/agent.sock"}, "needs an https:// address"),
        ({"address": "https://host.invalid:port"}, "must have the form"),
        ({"address": "http://host.invalid", "token": "secret"}, "would not be encrypted"),
        ({"token": "sec\nret"}, "invalid characters"),
        ({"ca_cert": "absent.pem"}, "absent.pem"),
    ],
)
def test_settings_that_cannot_work_are_refused_before_any_request(arguments, explanation):
    with pytest.raises(InvalidInput, match=explanation):
        Client(**arguments)

"""The `vault` block in job files, and in the agent's configuration."""

import json

import pytest
from msgspec.structs import replace

from daemon.config.load import ConfigErrors, load_config
from daemon.jobspec.diagnostics import render
from daemon.jobspec.parse import parse_job
from daemon.jobspec.updates import is_destructive
from daemon.model.security.vault import DefaultIdentity, Vault, VaultSettings
from daemon.nomad_json import jobs  # noqa: F401
from daemon.nomad_json.write import to_nomad
from daemon.server.vault.admission import prepared


def read(job="", group="", task=""):
    body = f'task "t" {{\ndriver = "exec"\nconfig {{ command = "x" }}\n{task}\n}}'
    return parse_job(f'job "j" {{\n{job}\ngroup "g" {{\n{group}\n{body}\n}}\n}}')


def test_the_innermost_block_counts_as_a_whole():
    layers = {
        "job": 'vault { role = "j" }',
        "group": 'vault { policies = ["g"] }',
        "task": "vault { env = false }",
    }
    for wanted in (Vault(env=False), Vault(policies=("g",)), Vault(role="j"), None):
        result = read(**layers)
        assert not result.diagnostics and result.job.task_groups[0].tasks[0].vault == wanted
        layers = dict(list(layers.items())[:-1])


def test_the_block_replaces_allocations():
    old, new = read().job, read(task="vault {}").job
    assert is_destructive(old, new, "g")


def test_a_stored_job_comes_back_from_its_json_without_the_constraint_of_the_servers():
    block = 'vault {\ncluster = "two"\nrole = "r"\nchange_mode = "signal"\nchange_signal = "SIGUSR1"\nenv = false\n}'
    job = read(
        task=block + '\nsecret "s" {\nprovider = "vault"\npath = "a"\nconfig { engine = "kv_v2" }\n}'
    ).job
    stored = prepared(job, {"two": VaultSettings()})
    assert stored.task_groups[0].constraints and prepared(stored, {}) == job
    (back,) = parse_job(json.dumps({"Job": to_nomad(stored)})).job.task_groups
    assert not back.constraints and replace(back.tasks[0], restart_policy=None) == job.task_groups[0].tasks[0]


@pytest.mark.parametrize(
    ("parts", "words"),
    [
        ({"job": 'vault { change_mode = "script" }'}, "change_mode"),
        ({"task": 'vault { namespace = "a b" }'}, "no spaces"),
        ({"task": 'vault { cluster = "a.b" }'}, "not a valid name"),
        ({"task": 'secret "s" {\nprovider = "vault"\npath = "a"\n}'}, "needs a vault block"),
    ],
)
def test_mistakes_are_refused(parts, words):
    assert words in render(read(**parts).errors)


def configuration(tmp_path, *texts):
    for number, text in enumerate(texts):
        (tmp_path / f"{number}.hcl").write_text(text)
    return load_config([tmp_path], dev=True, check_plugin=None)


def test_the_blocks_of_a_configuration_are_merged_by_name(tmp_path):
    config = configuration(
        tmp_path,
        'vault {\nenabled = true\ntoken = "planted"\n'
        'default_identity {\nttl = "1m"\nextra_claims { a = "${job.id}" }\n}\n}',
        'vault { address = "https://a:8200" }\nvault {\nname = "two"\nenabled = true\n}\nvault { name = "off" }',
    )
    identity = DefaultIdentity(ttl_ns=60 * 10**9, extra_claims={"a": "${job.id}"})
    assert config.vaults == {
        "default": VaultSettings(address="https://a:8200", default_identity=identity),
        "two": VaultSettings(),
    }
    assert len(config.warnings) == 2 and "planted" not in str(config)


def test_an_address_that_is_no_url_is_refused(tmp_path):
    with pytest.raises(ConfigErrors, match="https://HOST:8200"):
        configuration(tmp_path, 'vault {\nenabled = true\naddress = "vault:8200"\n}')

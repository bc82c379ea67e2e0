"""Commands and options that Nomad's users type by habit."""

import pytest

from daemon.api import catalog as api
from daemon.cli.registry import MISSING, TABLE
from tests.support.cli.records import ALLOC, EVAL, make_eval, make_job, make_stub, running


@pytest.fixture
def cluster(agent):
    def fitting(request, *rows):
        return tuple(each for each in rows if each.id.startswith(request.prefix))

    stubs = (make_stub(id="web"), make_stub(id="db", status="dead"))
    agent.on(api.JOB_LIST, lambda request: api.JobListResponse(jobs=fitting(request, *stubs)))
    agent.on(api.ALLOC_LIST, lambda request: api.AllocListResponse(allocations=fitting(request, running())))
    agent.on(api.EVAL_LIST, lambda request: api.EvalListResponse(evaluations=fitting(request, make_eval())))
    agent.on(api.NODE_LIST, api.NodeListResponse())
    agent.on(api.DEPLOYMENT_LIST, api.DeploymentListResponse())
    agent.on(api.ALLOC_GET, api.AllocResponse(allocation=running(), job=make_job()))
    agent.on(api.EVAL_GET, api.EvalResponse(evaluation=make_eval()))


@pytest.mark.parametrize(("id_", "template"), [(ALLOC, "{{.ID}}"), (EVAL, "{{.Evaluation.ID}}")])
def test_status_takes_any_id(cluster, encamp, id_, template):
    assert encamp("status", "-t", template, id_[:6]).out == f"{id_}\n"
    assert encamp("job", "status", id_[:6]).code == 1


def test_status_of_an_unknown_id_suggests_jobs(cluster, encamp):
    result = encamp("status", "wbe")
    assert result.code == 1 and "web" in result.err


def test_short_shows_the_first_section(cluster, encamp):
    whole, short = (encamp("status", *options, ALLOC).out for options in ((), ("-short",)))
    assert "Task" in whole.removeprefix(short) and "\n\n" not in short


def test_a_template_formats_the_rows_that_fit_a_filter(cluster, encamp):
    template = "{{range .}}{{.ID | toUpper}} {{end}}"
    assert encamp("job", "status", "-t", template).out == "WEB DB \n"
    assert encamp("job", "status", "-t", template, "-filter", 'Status == "dead"').out == "DB \n"
    for wrong in (
        ("-t", "{{range .}}{{.Nope}}{{end}}"),
        ("-t", "{{"),
        ("-t", '{{file "x"}}'),
        ("-filter", "Status =="),
    ):
        result = encamp("job", "status", *wrong)
        assert (result.code, result.out) == (1, "") and result.err.startswith("Error: ")


@pytest.mark.parametrize("path", MISSING)
def test_a_missing_command_names_an_alternative(encamp, path):
    assert path not in {each.path for each in TABLE}
    assert f"`{path}` is not supported" in encamp(*path.split()).err


def test_fmt_changes_all_files_or_none(encamp, tmp_path):
    good, bad = tmp_path / "a.nomad", tmp_path / "sub/b.hcl"
    good.write_text("a=1")
    bad.parent.mkdir()
    bad.write_text('\nb = "')
    assert "b.hcl was not formatted: line 2" in encamp("fmt", "-recursive", str(tmp_path)).err
    assert (encamp("fmt", "-check", str(tmp_path)).code, good.read_text()) == (1, "a=1")
    assert (encamp("fmt", str(tmp_path)).out, good.read_text()) == (f"{good}\n", "a = 1\n")
    assert encamp("fmt", "-check", str(good)).code == 0


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-32"])
def test_fmt_does_not_damage_a_file_of_wide_characters(encamp, tmp_path, encoding):
    data = "a {\n  b=1\n}\n".encode(encoding)
    (file := tmp_path / "a.hcl").write_bytes(data)
    assert "save it as UTF-8" in encamp("fmt", str(file)).err
    assert file.read_bytes() == data


def test_a_wrong_template_is_refused_before_any_write(agent, encamp):
    result = encamp("acl", "token", "create", "-type", "management", "-t", "{{.SecretID")
    assert result.code == 1 and result.err.startswith("Error: -t: ") and not agent.called(api.TOKEN_PUT)


def test_a_namespace_before_the_command_attaches_no_policy_and_says_so(agent, encamp, tmp_path):
    agent.on(api.POLICY_PUT, api.POLICY_PUT.response())
    (file := tmp_path / "p.hcl").write_text('node { policy = "read" }')
    assert (
        "attached to no namespace"
        in encamp("-namespace", "shop", "acl", "policy", "apply", "p", str(file)).err
    )
    assert agent.called(api.POLICY_PUT)[0].policy.job_acl is None

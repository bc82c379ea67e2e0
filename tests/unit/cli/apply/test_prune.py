"""What `apply -prune` removes, and when."""

import random
import shutil

import pytest

from daemon.api import catalog as api
from daemon.cli.apply.resources import Key
from daemon.cli.apply.unread import search
from tests.support.banks import bank, sample
from tests.support.cli.two_regions import in_regions, job_text, regions

__all__ = ["regions"]

UNPLACEABLE = 'datacenters = ["nowhere"]'
PLACES = {
    "": ["east"],
    'region = "east"': ["east"],
    'region = "global"': ["east"],
    'region = "west"': ["west"],
    'namespace = "default"': ["east"],
    in_regions("east", "west"): ["east", "west"],
    in_regions("west", "east"): ["east", "west"],
    in_regions("east"): ["east"],
}
SPELLINGS = (
    lambda text: text.encode(),
    lambda text: text.encode("utf-8-sig"),
    lambda text: text.encode("utf-16"),
    lambda text: text.replace("\n", "\r").encode(),
    lambda text: f"  {text}".encode(),
    lambda text: f"/* new */ {text}".encode(),
    lambda text: text.replace('job "', 'job"').encode(),
)
DAMAGES = (
    lambda text: f"# caf\xe9\n{text}".encode("latin-1"),
    lambda text: text.encode("utf-16-le"),
    lambda text: text.encode("utf-32"),
    lambda text: text.replace("job ", "jbo ").encode(),
    lambda text: text[:3].encode(),
    lambda text: b"",
    lambda text: b"\0GITCRYPT\0\x93\xf1",
)
NAMES = ("{}.nomad.hcl", "{}.hcl", "main-{}.hcl", "deep/er/{}.nomad")
OTHER_NAMES = ("{}.HCL", "{}.nomad.hcl.new", "job-{}.txt", "linked/{}.hcl")


@pytest.fixture
def sets(tmp_path):
    for name in "ab":
        (tmp_path / name).mkdir()
        (tmp_path / name / "base.hcl").write_text(job_text(f"base-{name}"))
    return tmp_path / "a", tmp_path / "b"


@pytest.fixture
def apply(encamp, regions):
    def call(folder, *options, code=0):
        result = encamp("apply", "-yes", "-timeout=20s", *options, str(folder))
        assert code in (None, result.code), result
        return result.out + result.err

    return call


@pytest.mark.parametrize("seed", bank(sample([0], range(1, 3)), range(3, 60)))
def test_no_edit_removes_a_job_that_is_still_declared(apply, regions, sets, tmp_path, seed):
    chance, files = random.Random(seed), {}
    for folder in sets:
        (tmp_path / f"outside-{folder.name}").mkdir()
        (folder / "linked").symlink_to(tmp_path / f"outside-{folder.name}")
        (folder / "deep/er").mkdir(parents=True)
        apply(folder)
    for _ in range(25):
        name = chance.choice(("web", "db", "cache"))
        if name in files:
            files.pop(name)[0].unlink()
        if chance.random() < 0.9:
            place, fate = chance.choice(list(PLACES)), chance.random()
            file = chance.choice(sets) / chance.choice(OTHER_NAMES if fate < 0.15 else NAMES).format(name)
            if fate > 0.96:
                file.symlink_to("not-mounted")
            else:
                file.write_bytes(chance.choice(DAMAGES if fate > 0.87 else SPELLINGS)(job_text(name, place)))
            files[name] = file, PLACES[place]
        for folder in chance.sample(sets, chance.choice((1, 2))):
            regions.stopped.clear()
            said = apply(folder, chance.choice(("-prune", "-prune", "-detach")), "-prune", code=None)
            declared = {(each, "default", name) for name, (_, places) in files.items() for each in places}
            assert declared.isdisjoint(regions.stopped), (said, files)

    # keeping everything would pass so far
    for file, _ in files.values():
        file.unlink()
    for folder in (*sets, *sets):
        apply(folder, "-prune")
    regions.sleep(5)
    left = {job.id for host in regions.hosts.values() for job in host.log.state.jobs()}
    assert left == {"base-a", "base-b"}


@pytest.mark.parametrize(
    ("before", "after", "removed"),
    [
        ("", 'region = "east"', []),
        ("", in_regions("east", "west"), []),
        (in_regions("east", "west"), in_regions("west", "east"), []),
        (in_regions("east", "west"), 'region = "west"', ["east"]),
        (in_regions("east", "west"), in_regions("east"), ["west"]),
    ],
)
@pytest.mark.sampled
def test_a_job_is_removed_only_from_the_regions_that_its_file_drops(
    apply, regions, sets, before, after, removed
):
    for place in (before, after):
        (sets[0] / "web.hcl").write_text(job_text("web", place))
        apply(sets[0], "-prune")
    assert [each[0] for each in regions.stopped] == removed


@pytest.mark.parametrize("spell", SPELLINGS)
@pytest.mark.sampled
def test_a_job_is_found_however_it_is_saved(apply, regions, sets, spell):
    (sets[0] / "web.hcl").write_bytes(spell(job_text("web")))
    (sets[0] / "notes.hcl").write_text('text = <<END\n  job "example" {}\nEND\n')
    assert "2 to create" in apply(sets[0]) and regions.job("web")


def test_files_that_are_not_read_keep_only_what_they_may_declare(apply, regions, sets):
    folder = sets[0]
    for name in ("web", "db"):
        (folder / f"{name}.hcl").write_text(job_text(name))
    (folder / "team.namespace.hcl").write_text('name = "team"')
    apply(folder)
    (folder / "web.hcl").rename(folder / "old.bak")
    (folder / "team.namespace.hcl").rename(folder / "team.hcl")
    (folder / "db.hcl").rename(folder / "README.md")
    (folder / "db.vars.hcl").write_text("size = 1")
    (folder / "agent.hcl").write_text("server { enabled = true }")
    said = apply(folder, "-prune")
    assert (
        f'job "web" is not pruned: {folder}/old.bak may' in said and 'namespace "team" is not pruned' in said
    )
    assert [each[2] for each in regions.stopped] == ["db"]
    (folder / "old.bak").unlink()
    (folder / "apps").mkdir()
    (folder.parent / ".gitmodules").write_text('[submodule "apps"]\n\tpath = a/apps\n')
    assert "submodule that is not checked out" in apply(folder, "-prune") and regions.job("web")


def test_a_job_in_a_file_that_is_named_like_its_variables_stays(apply, regions, sets):
    (sets[0] / "web.hcl").write_text(job_text("web"))
    apply(sets[0])
    (sets[0] / "web.hcl").rename(sets[0] / "web.vars.hcl")
    assert 'job "web" is not pruned' in apply(sets[0], "-prune") and not regions.stopped


@pytest.mark.parametrize("options", [(), ("-region=west",), ("-namespace=team",)])
def test_the_last_set_that_declares_an_object_removes_it(apply, encamp, regions, sets, options):
    a, b = sets
    assert encamp("namespace", "apply", "team").code == 0
    options = options if options != ("-namespace=team",) else (*options, "-set=a")
    (a / "web.hcl").write_text(job_text("web", 'region = "east"\nnamespace = "default"'))
    apply(a)
    shutil.move(a / "web.hcl", b)
    assert 'job "web"' in (said := apply(b, *options)) and 'is also in the set "a"' in said
    # as if it were on another machine
    b.rename(b.with_name("away"))
    assert "declares it" in apply(a, "-prune") and not regions.stopped
    b.with_name("away").rename(b)
    (b / "web.hcl").unlink()
    apply(b, "-prune", *options)
    assert regions.stopped == [("east", "default", "web")]


def test_a_set_that_changes_nothing_is_recorded_without_a_question(apply, encamp, regions, sets):
    a, b = sets
    apply(a)
    shutil.copy(a / "base.hcl", b)
    assert encamp("apply", str(b)).code == 0
    shutil.rmtree(b)
    (a / "base.hcl").write_text(job_text("other"))
    assert 'the set "b" declares it' in apply(a, "-prune") and not regions.stopped


def test_nothing_is_removed_while_a_region_cannot_be_asked(apply, regions, sets):
    apply(sets[0])
    regions.hosts["west"].is_cut = True
    (sets[0] / "base.hcl").write_text(job_text("other"))
    assert 'sets of region "west" cannot be read' in apply(sets[0], "-prune") and not regions.stopped


def test_a_job_stays_until_its_replacement_is_healthy(apply, regions, sets):
    folder = sets[0]
    apply(folder)
    (folder / "base.hcl").write_text(job_text("new", UNPLACEABLE))
    for _ in range(2):
        assert "1 object not removed" in apply(folder, "-prune", code=2) and not regions.stopped
    (folder / "base.hcl").write_text(job_text("new"))
    apply(folder)
    assert "no longer declared" in apply(folder, "-check", code=2)
    (folder / "base.hcl").write_text(job_text("newer", UNPLACEABLE))
    said = apply(folder, "-prune-first", code=2)
    assert said.index('Removed the job "base-a"') < said.index('Created the job "newer"')


def test_a_failed_deployment_ends_the_wait_although_old_instances_run(apply, sets):
    folder = sets[0]
    working = job_text("web", 'update { progress_deadline = "0s" }').replace('"g" {', '"g" {\ncount = 2')
    (folder / "base.hcl").write_text(working)
    apply(folder)
    (folder / "base.hcl").write_text(working.replace('END = ""', 'END = "failed"'))
    assert "1 job failed" in apply(folder, code=1)


def test_a_run_removes_nothing_that_a_later_one_has_declared_again(apply, regions, sets):
    folder = sets[0]
    apply(folder)
    later = shutil.copytree(folder, folder.with_name("later"))
    (folder / "base.hcl").write_text(job_text("new"))

    def meanwhile():
        regions.meanwhile = lambda: None
        apply(later, "-set=a", "-detach")

    regions.meanwhile = meanwhile
    assert "applied again meanwhile" in apply(folder, "-prune") and not regions.stopped


@pytest.mark.parametrize("name", ["back.hcl", "back.hcl.new"])
def test_a_file_that_is_put_back_during_the_wait_keeps_its_job(apply, regions, sets, name):
    folder = sets[0]
    apply(folder)
    (folder / "base.hcl").write_text(job_text("new"))
    regions.meanwhile = lambda: (folder / name).write_text(job_text("base-a"))
    assert 'job "base-a" is not pruned' in apply(folder, "-prune") and not regions.stopped


@pytest.mark.parametrize("command", ["run", "stop"])
def test_a_job_that_is_submitted_during_the_wait_stays_until_the_next_run(
    apply, encamp, regions, sets, tmp_path, command
):
    folder = sets[0]
    apply(folder)
    (folder / "base.hcl").write_text(job_text("new"))
    (tmp_path / "by-hand.hcl").write_text(job_text("base-a", "priority = 60"))

    def meanwhile():
        regions.meanwhile = lambda: None
        target = str(tmp_path / "by-hand.hcl") if command == "run" else "base-a"
        assert encamp("job", command, "-detach", target).code == 0

    regions.meanwhile = meanwhile
    said = apply(folder, "-prune")
    if command == "run":
        assert 'job "base-a" is not pruned: it was changed after the plan' in said and not regions.stopped
        said = apply(folder, "-prune")
    assert 'Removed the job "base-a"' in said


def test_the_plan_keeps_what_declared_objects_use(apply, sets):
    folder = sets[0]
    files = {
        "q.quota.hcl": 'name = "q"\nlimit {\nregion = "east"\nregion_limit { cpu = 1000 }\n}',
        "p.pool.hcl": 'node_pool "p" {}',
        "team.namespace.hcl": 'name = "team"\nquota = "q"',
        "db.hcl": job_text("db", 'namespace = "team"\nnode_pool = "p"'),
    }
    for name, text in files.items():
        (folder / name).write_text(text)
    apply(folder, "-detach")
    for name, kept in (
        ("q.quota.hcl", 'quota "q" is not pruned: the namespace "team" uses it'),
        ("p.pool.hcl", 'pool "p" is not pruned: the job "db" in namespace "team" uses it'),
        ("team.namespace.hcl", 'namespace "team" is not pruned: the job "db" in namespace "team" uses it'),
    ):
        (folder / name).unlink()
        said = apply(folder, "-prune", "-detach")
        assert kept in said and "0 to remove" in said and "purge" not in said
    (folder / "db.hcl").unlink()
    assert "4 to remove" in apply(folder, "-prune", "-check", code=2)


def test_a_record_of_version_0_3_means_the_same(apply, encamp, regions, sets, tmp_path):
    files = {"named": 'region = "east"', "both": in_regions("west", "east"), "older": "", "twice": ""}
    for name, top in files.items():
        (tmp_path / "job.hcl").write_text(job_text(name, top))
        assert encamp("job", "run", "-detach", str(tmp_path / "job.hcl")).code == 0
    regions.sleep(20)
    items = {
        "source": str(sets[0]),
        "job/east/default/named": str(regions.job("named").create_index),
        "job/west/default/both": "0",
        "job//default/older": "-1 0123456789",
        "job//default/twice": str(regions.job("twice").create_index),
        "job/east/default/twice": "-1 0123456789",
    }
    regions.call(api.VARIABLE_PUT, api.VariablePutRequest(path="encamp/apply/a", items=items))
    (sets[0] / "both.hcl").write_text(job_text("both", files["both"]))
    apply(sets[0], "-prune")
    assert sorted(each[2] for each in regions.stopped) == ["named", "twice"]
    (sets[0] / "both.hcl").unlink()
    apply(sets[0], "-prune")
    assert regions.stopped[2:] == [("east", "default", "both"), ("west", "default", "both")]


def test_a_job_stays_while_another_depends_on_it(apply, sets):
    folder = sets[0]
    for name, needs in (("a", ""), ("b", "a"), ("c", "b"), ("other", "")):
        (folder / f"{name}.hcl").write_text(job_text(name, needs and f'depends_on {{ job = "{needs}" }}'))
    apply(folder, "-detach")
    for name in "ab":
        (folder / f"{name}.hcl").unlink()
    said = apply(folder, "-prune", "-detach")
    assert 'job "a" is not pruned: the job "b" uses it' in said and "0 to remove" in said
    (folder / "c.hcl").unlink()
    assert "3 to remove" in apply(folder, "-prune", "-check", code=2)


@pytest.mark.parametrize("name", ["ops-policy.hcl", "ops_policy.hcl", "policy-ops.hcl", "policy.ops.hcl"])
def test_a_policy_may_be_in_a_file_whose_name_is_slightly_wrong(tmp_path, name):
    (tmp_path / name).write_text('node { policy = "read" }')
    [unread] = search([tmp_path / name], "")
    assert [unread.may_declare(Key("policy", "", "", each)) for each in ("ops", "dev")] == [True, False]

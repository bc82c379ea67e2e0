"""Building, uploading and pinning images, on real engines."""

import json
import os
import re
import shutil

import pytest

from tests.support.banks import bank
from tests.support.harness import wait_for
from tests.support.images import BUSYBOX
from tests.support.shipping import IDLE, REGISTRY, make_site, write_context

__all__ = ["make_site"]
pytestmark = [pytest.mark.root, pytest.mark.docker, pytest.mark.timeout(400)]

BUILT = IDLE | {"build": "."}
JOB = """
job "shop" {
  namespace = "%s"
  group "app" {
    reschedule {
      attempts  = 0
      unlimited = false
    }
    restart { attempts = 0 }
    update { min_healthy_time = "0s" }
    task "app" {
      driver      = "docker"
      kill_signal = "SIGKILL"
      config {
        image        = "%s"
        args         = ["sleep", "999"]
        network_mode = "host"
      }
      env { N = "%s" }
    }
  }
}
"""


def sent_bytes(output):
    number, unit = re.search(r"sent ([\d.]+) (\w+) for", output).groups()
    return float(number) * 1024 ** "BKMG".index(unit[0].upper())


def alloc_ids(site):
    return {alloc["ID"] for alloc in site.agent.allocs("shop")}


@pytest.mark.parametrize("reaches_loopback", bank([False], [True]))
def test_deploy_builds_once_and_sends_only_what_has_changed(make_site, reaches_loopback):
    site = make_site()
    migrate = BUILT | {"command": "cat /content", "restart": "no"}
    after_migration = BUILT | {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}

    def deploy(code):
        site.write(code, {"migrate": migrate, "web": after_migration, "cache": IDLE | {"image": BUSYBOX}})
        (site.project / "Dockerfile").write_text(f"FROM {BUSYBOX}\nCOPY large /\nCOPY content /content\n")
        return site.run("deploy", reaches_loopback=reaches_loopback)

    site.project.mkdir()
    (site.project / "large").write_bytes(os.urandom(8 << 20))
    first = deploy("one")
    assert first.count("==> Building") == 1 and sent_bytes(first) > 8 << 20
    second = deploy("two")
    assert sent_bytes(second) < 10_000 and site.contents() == {"web": "two"}
    assert re.findall(r"(?m)^    (\w+) +(completed|unchanged|1 of 1 healthy)$", second) == [
        ("cache", "unchanged"),
        ("migrate", "completed"),
        ("web", "1 of 1 healthy"),
    ]
    saved = site.laptop.docker("events", "--since=1h", "--until=0s", "--filter=event=save")
    assert bool(saved) != reaches_loopback
    assert not re.search("Evaluation|Allocation|Deployment", second)

    before = site.version(), alloc_ids(site)
    assert "Uploaded" not in deploy("two")
    site.run("job", "plan", ".")
    assert (site.version(), alloc_ids(site)) == before
    assert site.laptop.kept_tags() == [] and "127.0.0.1" not in site.laptop.docker("images", "--digests")

    site.run("job", "scale", "shop", "web", "2")
    assert "Image: " in site.run("rollback", "shop")
    assert [content for _, _, content in site.running()] == ["one", "one"]
    assert re.search(r"Image += shop-web \(upload [0-9a-f]{12}\)", site.run("job", "history", "shop"))


def test_what_was_pushed_runs_although_it_was_built_before(make_site):
    site = make_site()
    name = f"{REGISTRY}/app"
    site.write("one", {"web": BUILT | {"image": name}})
    site.run("job", "run", "-build", ".")
    site.laptop.build(name, "two", site.project)
    site.run("job", "run", "-build", ".")
    assert site.contents() == {"web": "two"}
    before = alloc_ids(site)
    site.run("job", "run", "-build", ".")
    assert alloc_ids(site) == before and "is not built again" in site.run("job", "run", ".")

    site.write("preview", {"web": BUILT | {"image": name}})
    site.run("job", "run", "-build", "-name", "preview", ".")
    site.run("job", "restart", "-yes", "shop")
    assert (site.contents(), site.contents("preview")) == ({"web": "two"}, {"web": "preview"})


def test_a_job_file_is_pinned_only_on_request_and_then_to_what_it_runs(make_site):
    site = make_site()
    name, node = f"{REGISTRY}/app:latest", site.engines["n1"]
    site.project.mkdir()

    def run(*options, change=0):
        (site.project / "shop.hcl").write_text(JOB % ("default", name, change))
        return site.run("job", "run", *options, "shop.hcl")

    site.publish(name, "one")
    run()
    assert "All images are current" in site.run("job", "outdated")
    site.publish(name, "two")
    node.docker("pull", name)
    before = alloc_ids(site)
    run("-pin")
    site.run("job", "plan", "shop.hcl")
    run()
    site.run("job", "restart", "-yes", "shop")
    assert site.contents() == {"app": "one"} and alloc_ids(site) == before
    assert re.search(rf"shop +{name} +moved", site.run("job", "outdated", code=2))
    run("-pull")
    assert site.contents() == {"app": "two"}
    assert "Warning" not in site.run("job", "revert", "shop", "0") and site.contents() == {"app": "one"}

    run(change=1)
    assert site.contents() == {"app": "two"}
    unpinned = site.version()
    run(change=2)
    assert "has not recorded which image" in site.run("job", "revert", "shop", str(unpinned))


def test_only_its_namespace_runs_an_upload(make_site):
    site = make_site()
    site.project.mkdir()
    site.run("namespace", "apply", "team")

    def run(namespace, image, code):
        (site.project / "shop.hcl").write_text(JOB % (namespace, image, 0))
        return site.run("job", "run", "shop.hcl", code=code)

    site.laptop.build("secret:1", "ours", site.project)
    # the tag in the archive must not replace an image of that name on the node
    site.laptop.docker("tag", "secret:1", "postgres:16")
    site.laptop.docker("save", f"--output={site.project}/image.tar", "postgres:16")
    whole = (site.project / "image.tar").read_bytes()
    (site.project / "cut.tar").write_bytes(whole[: len(whole) // 2])
    assert "save the image again" in site.run("image", "push", "-archive", "cut.tar", "secret:1", code=1)
    assert "encamp image push secret:1" in run("default", "upload://secret:1", 1)
    site.run("image", "push", "-archive", "image.tar", "secret:1")
    run("default", "upload://secret:1", 0)
    assert site.contents() == {"app": "ours"}

    node = site.engines["n1"]
    assert node.content_of("postgres:16") is None
    (tag,) = node.kept_tags()
    image_id = node.docker("image", "inspect", "--format={{.Id}}", tag)
    assert "no uploaded image" in run("team", "upload://secret:1", 1)
    for name in (tag, image_id):
        run("team", name, 1)
    stolen = json.loads(site.run("job", "inspect", "shop"))
    stolen["Job"]["Namespace"] = "team"
    (site.project / "stolen.json").write_text(json.dumps(stolen))
    site.run("job", "run", "stolen.json", code=1)
    assert len(node.containers()) == 1


def test_nodes_keep_the_images_to_which_a_job_may_return(make_site):
    site = make_site()
    node = site.engines["n1"]
    for code in "1234":
        site.write(code, {"web": BUILT})
        site.run("deploy")

    def kept():
        site.agent.run("operator", "api", "/v1/client/gc")
        return sorted(map(node.content_of, node.kept_tags()))

    site.run("job", "stop", "shop")
    wait_for("the oldest images to go", lambda: kept() == ["3", "4"], detail=kept)
    site.run("job", "stop", "-purge", "shop")
    wait_for("all images to go", lambda: kept() == [], detail=kept)


def test_an_image_for_other_machines_is_refused_before_the_build(make_site):
    site = make_site()
    site.write("one", {"web": BUILT | {"build": {"context": ".", "platforms": ["linux/s390x"]}}})
    refusal = site.run("deploy", code=1)
    assert "is for s390x, but the job's nodes have" in refusal and "Building" not in refusal
    assert not site.agent.json("job", "status", "-json")


def test_deploy_builds_the_image_of_a_job_file_and_uploads_its_folder(make_site):
    site = make_site()
    with_folder = JOB.replace("env {", 'artifact { source = "./dist" }\n      env {')
    for code in ("one", "two"):
        write_context(site.project, code)
        (site.project / "dist").mkdir(exist_ok=True)
        (site.project / "dist/page").write_text(f"page {code}")
        (site.project / "shop.hcl").write_text(with_folder % ("default", "upload://shop", 0))
        site.run("deploy")
    assert site.contents() == {"app": "two"}
    site.run("rollback", "shop")
    ((_, container),) = site.engines["n1"].containers()
    assert site.engines["n1"].docker("exec", container, "cat", "/content", "/local/page") == "onepage one"


@pytest.mark.long
def test_apply_keeps_the_pins_of_a_deployed_project(make_site):
    site = make_site()
    name = f"{REGISTRY}/cache:latest"
    site.publish(name, "old")
    site.write("one", {"web": BUILT, "cache": IDLE | {"image": name, "environment": {"KEY": "${KEY}"}}})
    (site.project / ".env").write_text("KEY=secret\n")
    site.run("deploy")
    site.publish(name, "new")
    before = site.version(), alloc_ids(site)
    site.run("apply", "-yes", ".")
    site.run("apply", "-check", ".")
    assert (site.version(), alloc_ids(site)) == before
    assert site.contents() == {"web": "one", "cache": "old"}


def test_a_project_that_is_built_on_its_node_changes_only_with_its_content(make_site):
    site = make_site()
    node = site.engines["n1"]
    site.write("one", {"web": BUILT})
    assert "Uploaded" in site.run("job", "run", "-build", ".", engine=node)
    before = site.version(), alloc_ids(site)
    site.run("job", "run", "-build", ".", engine=node)
    assert (site.version(), alloc_ids(site)) == before
    node.build("shop-web", "never deployed", site.project)
    site.run("job", "restart", "-yes", "shop")
    assert site.contents() == {"web": "one"}


def test_a_failed_release_says_what_has_failed_and_what_still_runs(make_site):
    site = make_site()

    def deploy(migration, code):
        migrate = IDLE | {"image": BUSYBOX, "command": ["sh", "-c", migration], "restart": "no"}
        waits = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
        site.write(migration, {"migrate": migrate, "web": BUILT | waits})
        return site.run("deploy", *(["-detach"] if code is None else []), code=code or 0)

    deploy("echo", 0)
    deploy("true", 0)
    failure = deploy("echo no such table >&2; exit 3", 1)
    assert failure.count("| no such table") == 1 and "previous version still runs in: web" in failure
    assert "keeps running" not in failure and "Evaluation" not in failure
    assert "the previous one is back" in failure
    assert "is rolled back already" in site.run("rollback", "shop")
    site.run("job", "stop", "shop")
    site.run("job", "start", "shop")
    assert site.contents() == {"web": "true"}

    deploy("sleep 999", None)
    wait_for("the migration", lambda: len(site.engines["n1"].containers()) == 2)
    assert "takes no prefix" in site.run("rollback", "sho", code=1)
    assert re.search(r'The migration "migrate" of version \d keeps running', site.run("rollback", "shop"))


def test_deploy_names_changed_values_and_takes_a_newer_base_only_with_pull(make_site):
    site = make_site()
    base = f"{REGISTRY}/base:latest"
    site.write("", {"web": BUILT | {"env_file": ".env"}})
    (site.project / "Dockerfile").write_text(f"FROM {base}\n")
    (site.project / ".env").write_text("KEPT=1\nKEY=first\n")
    site.publish(base, "old")
    assert "values change" not in site.run("deploy")
    # on another engine, so that the laptop keeps the old one
    site.engines["n1"].build(base, "new", site.project.parent / "base")
    site.engines["n1"].docker("push", base)
    (site.project / ".env").write_text("KEPT=1\nKEY=second\n")
    assert "These values change: KEY\n" in site.run("deploy") and site.contents() == {"web": "old"}
    site.run("deploy", "-pull")
    assert site.contents() == {"web": "new"}


@pytest.mark.long
def test_a_pin_records_whether_a_build_has_another_base(make_site):
    site = make_site()
    base = f"{REGISTRY}/base:latest"

    def deploy(code, instructions, *options):
        site.write(code, {"web": BUILT})
        (site.project / "Dockerfile").write_text(f"FROM {base}\n{instructions}COPY content /content\n")
        site.run("deploy", *options)
        return re.findall(r'"Bases": {[^}]+}', site.run("job", "inspect", "shop"))

    site.project.mkdir()
    site.engines["n1"].build(base, "old", site.project.parent / "base")
    site.engines["n1"].docker("push", base)
    first = deploy("one", "")
    assert first and deploy("two", "WORKDIR /app\nENV A=1\nCOPY content .\n") == first
    site.engines["n1"].build(base, "new", site.project.parent / "base")
    site.engines["n1"].docker("push", base)
    assert deploy("two", "", "-pull") not in ([], first)


@pytest.mark.skipif(not shutil.which("restic"), reason="needs restic")
def test_the_first_deployment_after_a_restore_repeats_the_migration(make_site, tmp_path):
    site = make_site()
    (tmp_path / "backups").mkdir()
    site.agent.run(
        "backup-target",
        "apply",
        site.agent.job(f'name = "nas"\nrepository = "{tmp_path}/backups"\nlocal = true'),
    )
    with_data = {"volumes": ["data:/data"]}
    migrate = BUILT | with_data | {"command": "cp /content /data/schema", "restart": "no"}
    web = BUILT | with_data | {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}

    def deploy(code):
        backup = {"x-encamp": {"backup": {"target": "nas"}}}
        site.write(code, {"migrate": migrate, "web": web}, volumes={"data": {}}, **backup)
        return re.search(r"migrate +(completed|unchanged)", site.run("deploy"))[1]

    deploy("one")
    site.run("volume", "backup", "-job", "shop")
    deploy("two")
    assert "deploy again" in site.run("volume", "restore", "-job", "shop")
    assert [deploy("two"), deploy("two")] == ["completed", "unchanged"]
    site.run("job", "plan", ".")
    site.run("rollback", "-yes", "shop")
    assert site.contents() == {"web": "one"}


def test_deploy_asks_before_a_project_loses_its_host_name(make_site):
    site = make_site()

    def deploy(host, *options, code=0):
        routed = {"image": BUSYBOX, "x-encamp": {"route": {"host": host, "port": 80}}}
        site.write("", {"web": routed})
        return site.run("deploy", "-detach", *options, code=code)

    deploy("shop.example.com")
    assert "no longer serve shop.example.com" in deploy("staging.example.com", code=1) and site.version() == 0
    deploy("staging.example.com", "-yes")
    assert site.version() > 0


def test_pull_does_not_take_the_build_of_another_project(make_site):
    site = make_site()
    for job, code in (("shop", "good"), ("staging", "untested")):
        site.write(code, {"web": BUILT | {"image": f"{REGISTRY}/app"}})
        site.run("deploy", "-name", job)
    assert "All images are current" in site.run("job", "outdated", "shop")
    site.run("job", "run", "-pull", ".")
    assert site.contents() == {"web": "good"}
    tags = site.project.parent / "registry/docker/registry/v2/repositories/app/_manifests/tags"
    assert len(list(tags.glob("encamp-*"))) == 2


def test_only_deploy_begins_to_push_an_image_that_no_node_needs_from_a_registry(make_site):
    site = make_site()
    node = site.engines["n1"]
    site.write("one", {"web": BUILT | {"image": f"{REGISTRY}/app"}})
    for words in (("job", "run", "-yes"), ("apply", "-yes")):
        refused = site.run(*words, ".", engine=node, code=1)
        assert "for the first time" in refused and "Pushing" not in refused
    assert "Pushing" in site.run("deploy", engine=node)
    site.write("two", {"web": BUILT | {"image": f"{REGISTRY}/app:2"}})
    assert "Pushing" in site.run("job", "run", ".", engine=node)
    assert site.contents() == {"web": "two"}


def test_an_image_is_shipped_without_the_env_files_that_its_dockerfile_does_not_name(make_site):
    site = make_site()
    site.write("one", {"web": BUILT | {"env_file": "settings"}}, secrets={"key": {"file": "token"}})
    files = {
        "token": "not a variable",
        ".env": "KEY=production\n",
        "settings": "B=2\n",
        "preview.env": "KEY=1\n",
        ".env.example": "K=x\n",
    }
    for name, text in files.items():
        (site.project / name).write_text(text)
    (site.project / ".dockerignore").write_text("**/preview.env")
    dockerfile = f"FROM {BUSYBOX}\nCOPY . /app\nCOPY content /content\n"
    (site.project / "Dockerfile").write_text(dockerfile)

    def shipped():
        ((_, container),) = site.engines["n1"].containers()
        return files.keys() & site.engines["n1"].docker("exec", container, "ls", "-A", "/app").split()

    site.laptop.docker("build", "--quiet", "--tag=shop-web", str(site.project))
    (site.project / ".env").write_text("KEY=production\nADDED=later\n")
    lines = "the line .env and the line settings and the line token"
    assert f"add {lines} to .dockerignore" in site.run("job", "run", ".", code=1)
    assert "add the line .env to" in site.run("image", "push", "shop-web", code=1)
    assert "/app/.env" in site.run("deploy", "-env-file", "preview.env", code=1)
    assert site.agent.json("image", "list", "-json")["Uploads"] in (None, [])

    (site.project / ".dockerignore").write_text("*.env\n!.env\nsettings\ntoken")
    (site.project / "Dockerfile").write_text(f"{dockerfile}COPY .env /app/\n")
    assert "Warning" not in site.run("deploy")
    assert shipped() == {".env", ".env.example"}


def test_each_pinned_digest_keeps_a_tag_and_an_unchanged_build_is_no_new_version(make_site, tmp_path):
    site = make_site()
    site.write("one", {"web": BUILT | {"image": f"{REGISTRY}/app"}})
    for name in ("shop", "staging", "shop"):
        site.run("deploy", "-name", name)
    tags = tmp_path / "registry/docker/registry/v2/repositories/app/_manifests/tags"
    tagged = {link.read_text()[7:19] for link in tags.glob("encamp-*/current/link")}
    for name in ("shop", "staging"):
        assert set(re.findall(r"digest ([0-9a-f]{12})", site.run("job", "history", name))) <= tagged
    assert site.version() == 0


def test_an_image_that_was_built_after_its_push_is_not_taken_for_that_of_the_registry(make_site):
    site = make_site()
    name = f"{REGISTRY}/app:1"
    site.publish(name, "old")
    site.write("new", {"web": BUILT | {"image": name}})
    site.laptop.build(name, "new", site.project)
    site.run("job", "run", "-yes", ".")
    assert site.contents() == {"web": "new"}

    site.engines["n1"].build(f"{REGISTRY}/local:1", "local", site.project)
    site.write("", {"web": IDLE | {"image": f"{REGISTRY}/local:1"}})
    site.run("job", "run", "-name", "local", ".")
    assert "removed" not in site.run("job", "outdated", "local")


def test_a_build_may_start_from_the_image_of_another_service(make_site):
    site = make_site()
    if site.laptop.docker("buildx", "version", check=False) is None:
        pytest.skip("only BuildKit has further contexts")
    build = {
        "dockerfile_inline": "FROM base\nCOPY Dockerfile /",
        "additional_contexts": {"base": "service:z"},
    }
    web = IDLE | {"build": build, "platform": f"linux/{os.uname().machine}"}
    site.write("of the base", {"web": web, "z": BUILT | {"scale": 0}})
    site.run("deploy")
    assert site.contents() == {"web": "of the base"}

"""The rounds that follow docs/manual/teams.md, up to a member who sees their job in the web UI."""

from tests.chaos.cluster import Cluster
from tests.chaos.laptop import URL, USER, Laptop, invite, sign_in
from tests.chaos.reader import Reader, blocks_in, read_page
from tests.chaos.registry import REGISTRY, registry_for
from tests.support.images import busybox_tar

_IMAGE = f"{REGISTRY}/nginx:alpine"
_JOB = "shop-blog"
_TOKENS = (USER, "bob", "shop-ci")


def invitation(cluster: Cluster) -> None:
    """Only a user's first minute, which is short enough for CI."""
    with cluster.operation("invitation"), Laptop.of(cluster) as laptop:
        try:
            line = invite(cluster, "-management")
            laptop.shell(f"{line} && encamp job status shop")
            with laptop.browser() as page:
                sign_in(page, f"{URL}/ui/jobs/shop", line)
                page.get_by_role("heading", name="shop", exact=True).wait_for()
        finally:
            _remove_the_teams(cluster)


def teams(cluster: Cluster) -> None:
    differences = {
        # `cluster init` has done so
        "encamp acl bootstrap": "true",
        "nginx:alpine": _IMAGE,
        'driver = "docker"': f'driver = "{cluster.engine.driver}"',
    }
    with cluster.operation("teams"), Laptop.of(cluster) as laptop, registry_for(*cluster.machines, laptop):
        _push_image(laptop)
        reader = Reader(cluster, laptop)
        try:
            reader.follow(*blocks_in(read_page("teams.md", differences)))
            _see_the_job(cluster, laptop, reader.copied["encamp-invite-"])
        finally:
            _remove_the_teams(cluster)


def _push_image(laptop: Laptop) -> None:
    """A restricted namespace uses no image that it has not pulled."""
    laptop.write("image.tar", busybox_tar())
    command = 'CMD ["/bin/sh", "-c", "trap exit TERM; while :; do sleep 1; done"]'
    laptop.shell(f"docker import --change '{command}' image.tar {_IMAGE} && docker push {_IMAGE}")


def _see_the_job(cluster: Cluster, laptop: Laptop, invitation: str) -> None:
    cluster.timeline.remark("laptop: chromium")
    with laptop.browser() as page:
        sign_in(page, f"{URL}/ui/jobs", invitation)
        for job in (_JOB, "web"):
            page.get_by_role("row").filter(has_text=job).get_by_text("healthy", exact=True).wait_for()

        page.get_by_role("link", name=USER).click()
        page.get_by_role("button", name="Sign out").click()
        page.get_by_label("Token").wait_for()

        page.goto(laptop.shell(f"encamp ui {_JOB}").strip())
        page.get_by_role("heading", name=_JOB).wait_for()


def _remove_the_teams(cluster: Cluster) -> None:
    """So that the next round meets neither their jobs nor their users."""
    for job in cluster.read("job status -namespace '*'"):
        # the audit of the ledger's segment needs its stranger
        if job["Namespace"] not in ("default", "other"):
            cluster.encamp(f"job stop -yes -purge -namespace {job['Namespace']} {job['ID']}")
    for token in cluster.read("acl token list"):
        if token["Name"] in _TOKENS:
            cluster.encamp(f"acl token delete {token['AccessorID']}")
    cluster.encamp("ingress ui -disable")

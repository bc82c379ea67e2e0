"""The round that follows the end of docs/manual/postgres.md: the uploads of the Django project move to S3."""

import re
from contextlib import nullcontext

from tests.chaos import alerts, faults, network, shipping
from tests.chaos.cluster import Cluster
from tests.chaos.programs import Failure, expect, retry
from tests.chaos.reader import Command, Reader, blocks_in, read_page, section
from tests.chaos.shipping import JOB, Alice
from tests.support import s3

REQUIREMENT = "django-storages[s3]"
_ENDPOINT = f"http://{network.OUTSIDE}:8333"
_VALUES = {"AWS_ENDPOINT_URL": _ENDPOINT, **s3.CREDENTIALS}
_REMOTE = f"""\
[s3]
type = s3
provider = Other
endpoint = {_ENDPOINT}
access_key_id = {s3.CREDENTIALS["AWS_ACCESS_KEY_ID"]}
secret_access_key = {s3.CREDENTIALS["AWS_SECRET_ACCESS_KEY"]}
"""
_ROUTE = "    x-encamp:\n      route"
_READ = "from django.core.files.storage import default_storage as files; print(files.open('1.jpg').read())"


def s3_uploads(cluster: Cluster) -> None:
    """A file from before the move must be readable while the machine of its volume is off."""
    folder = cluster.share / "s3"
    program = s3.install(cluster.engine.cache / "chaos")
    server = nullcontext() if folder.exists() else s3.serving(program, folder, network.OUTSIDE)
    with server, shipping.with_alice(cluster, installs=False) as alice:
        with cluster.operation("s3-uploads", explains=alerts.of_jobs(JOB)):
            alice.deploy_first()
            plain = "x-encamp: {spread: true}\n" + alice.shell("cat compose.yaml")
            plain = plain.replace(_ROUTE, f"    deploy: {{replicas: 2}}\n{_ROUTE}")
            _upload_to_volume(alice, plain)
            [home] = cluster.running(f"{JOB}.wsgi")
            _follow_page(alice, plain)
        with faults.losing(cluster, "power-loss", home, alerts.of_jobs(JOB)):
            home.lose_power()
            try:
                retry(lambda: _require_upload(alice), 90)
            finally:
                home.boot()
        expect("all jobs to serve", cluster.is_whole)


def _upload_to_volume(alice: Alice, plain: str) -> None:
    mounted = plain.replace(_ROUTE, f"    user: '0'\n    volumes: ['media:/app/media']\n{_ROUTE}")
    alice.laptop.write(f"{JOB}/compose.yaml", f"{mounted}  media:\n")
    alice.shell("encamp deploy")
    alice.shell(f"encamp exec {JOB}/web sh -c 'echo photo >/app/media/1.jpg'")


def _follow_page(alice: Alice, plain: str) -> None:
    page = section(read_page("postgres.md", {}), "Files are not replicated")
    additions = {
        "requirements.txt": f"{REQUIREMENT}\n",
        f"{JOB}/settings.py": re.findall(r"(?s)```python\n(.*?)```", page)[0],
        ".env": "".join(f"{name}={value}\n" for name, value in _VALUES.items()),
    }
    for name, text in additions.items():
        alice.laptop.write(f"{JOB}/{name}", alice.shell(f"cat {name}") + text)
    alice.laptop.write(f"{JOB}/compose.yaml", plain.replace("[DOMAIN,", f"[{', '.join(_VALUES)}, DOMAIN,"))
    alice.laptop.write(".config/rclone/rclone.conf", _REMOTE)
    [commands] = blocks_in(page)
    commands[0].files = {}
    Reader(alice.cluster, alice.laptop).follow([Command("laptop", f"cd {JOB}")], commands)


def _require_upload(alice: Alice) -> None:
    """Raises: Failure."""
    printed = alice.shell(f'encamp exec {JOB}/web python manage.py shell -c "{_READ}"')
    if "photo" not in printed:
        raise Failure(f"the upload reads as {printed!r}")

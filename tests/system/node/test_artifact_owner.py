"""The owner of downloaded artifacts."""

import pytest

from daemon.model.artifact import Artifact
from tests.support.artifactkit import node, web

__all__ = ["node", "web"]


@pytest.mark.root
async def test_with_chown_everything_belongs_to_the_user_of_the_task(node, web):
    place = node.place(user="nobody")
    await place.fetch(Artifact(source=f"{web.url}/app.tgz", destination="local/app", chown=True))
    nobody = (place.task / "local").stat().st_uid
    found = [place.task / "local/app", *(place.task / "local/app").rglob("*")]
    assert len(found) == 5 and {path.stat().st_uid for path in found} == {nobody} != {0}

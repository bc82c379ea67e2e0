"""What to tell a person about a failed release that was not reverted, because it may have converted data. Pure."""

import shlex
from collections.abc import Iterable, Sequence

from daemon.model.releases.deployment import Deployment, KeptData


def why_not_reverted(kept: Sequence[KeptData]) -> str:
    """The end of the deployment's status description."""
    return f"; the job is left as it is now, and not rolled back, because {risk(kept)}"


def risk(kept: Sequence[KeptData]) -> str:
    places = (f'the volume "{data.volume}"' if data.volume else data.path for data in kept)
    return f"the new image of {_groups(kept)} may have begun to convert the data in {_joined(places)}"


def choices(deployment: Deployment, *, is_compose: bool) -> list[str]:
    """The ways out, one to a line; none for any other deployment."""
    kept = deployment.kept_data
    if not kept:
        return []
    quoted = shlex.quote(deployment.job_id)
    volumes = sorted({data.volume for data in kept if data.volume})
    restores = [f"`encamp volume restore {shlex.quote(volume)}`" for volume in volumes]
    how_to_restore = f" with {_joined(restores)}" if restores else ""
    setting = (
        "`deploy: {update_config: {failure_action: rollback}}`" if is_compose else "protect_data = false"
    )
    return [
        f"Wait, if it is still converting (`encamp job logs {quoted}`). When it works, deploy again to finish.",
        "Or deploy a fix.",
        f"Or run `encamp rollback {quoted}`, if the old version can read the data. With uploaded files, it can.",
        f"If the data is damaged, roll back, and restore a backup{how_to_restore}.",
        f"If releases never convert this data, give {_groups(kept)} {setting}. A failed one then rolls back by itself.",
    ]


def _groups(kept: Sequence[KeptData]) -> str:
    return _joined(f'"{data.group}"' for data in kept)


def _joined(words: Iterable[str]) -> str:
    *others, last = dict.fromkeys(words)
    return f"{', '.join(others)} and {last}" if others else last

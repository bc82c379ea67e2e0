"""ReleaseOptions: all that a command decides about a release."""

import sys

import msgspec


class ReleaseOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The defaults are those of `job run`."""

    #: build even what the user's engine has.
    builds: bool = False
    pulls: bool = False
    #: for a job file. The images of a project are always pinned.
    pins: bool = False
    #: take the project over from Docker Compose.
    adopts: bool = False
    backs_up: bool = False
    #: the environment whose images it takes, instead of a build.
    source: str = ""
    #: ignore the `branch` of its environment.
    any_branch: bool = False
    #: whose version wins of a mounted file that both have changed: `folder` or `service`.
    prefer: str = ""
    check_index: int | None = None
    #: the command will follow the deployment.
    follows: bool = True
    #: a service may begin to start its replacement on the data that it still uses.
    shares_data: bool = False
    #: the names whose stored values may go.
    unset: tuple[str, ...] = ()
    #: the names whose values on this machine are meant.
    mine: tuple[str, ...] = ()
    #: ask no question.
    yes: bool = False
    #: `encamp deploy`, which is expected to push images, and drops no host name without consent.
    is_deploy: bool = False
    #: only the checks will run, perhaps with a token that may not submit the job.
    is_dry: bool = False
    #: the job is for a rehearsal, so nothing that the running job uses may change.
    is_rehearsal: bool = False
    #: `apply`, which leaves an unchanged project alone, and itself reports what the servers refuse.
    is_declared: bool = False
    #: `apply -watch`. A commit must not run its Dockerfile on the watcher's machine, so nothing is built.
    is_unattended: bool = False

    @property
    def may_ask(self) -> bool:
        return sys.stdin.isatty() and not (self.yes or self.is_dry or self.is_unattended)

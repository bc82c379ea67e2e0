"""Apply: evaluations. Pure."""

from __future__ import annotations

from daemon.state.apply.draft import Draft, applies
from daemon.state.commands import EvalsUpsert


@applies(EvalsUpsert)
def apply_evals(draft: Draft, command: EvalsUpsert) -> None:
    """Create or replace evaluations; ended ones are not reopened."""
    for evaluation in command.evaluations:
        draft.put_eval(evaluation)

"""What the volume operations of servers before 0.6 do not state. Pure."""

from daemon.model.volume import RESTORE, Step, VolumeOperation


def is_forced(operation: VolumeOperation) -> bool:
    """They leave out the step that stops the users, since the old volume's node is unreachable anyway."""
    return operation.kind == RESTORE and Step.STOP not in operation.steps and Step.SWAP not in operation.steps

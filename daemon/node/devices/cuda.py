"""Keeps a task that sees all GPUs of the machine on those that it was given. Pure.

Theory: NVIDIA_VISIBLE_DEVICES is read by the container runtime. Without one, only CUDA_VISIBLE_DEVICES has an effect.
Both take the UUIDs of GPUs and of MIG instances. Numbers mean the same GPUs only if CUDA counts them in bus order.
"""

from collections.abc import Mapping


def cuda_variables(device_env: Mapping[str, str]) -> dict[str, str]:
    """The variables that select the same GPUs for CUDA; none if the devices name no GPUs in a form that it accepts."""
    gpus = device_env.get("NVIDIA_VISIBLE_DEVICES", "")
    ids = gpus.split(",")
    if all(id_.startswith(("GPU-", "MIG-")) for id_ in ids):
        return {"CUDA_VISIBLE_DEVICES": gpus}
    if all(id_.isdecimal() for id_ in ids):
        return {"CUDA_VISIBLE_DEVICES": gpus, "CUDA_DEVICE_ORDER": "PCI_BUS_ID"}
    return {}

"""Hooks: the steps that run before a task or allocation starts, while it runs, and when it stops.

`TASK_HOOKS` lists the hooks of tasks. `base.py` has their interface, and `chain.py` calls them. The two hooks of a
whole allocation, `alloc_setup.py` and `services.py`, are called by the allocation's runner.
"""

from collections.abc import Callable
from typing import NamedTuple

from daemon.model.security.registry_login import takes_login
from daemon.model.storage.local_data import data_paths
from daemon.model.storage.seeds import lasting_copies
from daemon.node.runner.hooks.base import TaskContext


class HookEntry(NamedTuple):
    """Registers a task hook. Its module is imported when the first task that uses it starts."""

    #: `module:class`; a module that begins with a dot is in this package.
    path: str
    #: true if the task uses the hook.
    applies: Callable[[TaskContext], object]
    #: the hook adds secrets, tokens or variables to `Start.delivered`, which is saved for the next agent.
    provides_secrets: bool = False


#: in the order of their `prestart`; each may use what the earlier ones produced. Tokens and secrets precede all files,
#: because paths and URLs may refer to them.
TASK_HOOKS = [
    HookEntry(".api_socket:ApiSocketHook", lambda c: c.deps.serve_api and not c.placed().job.rehearsal),
    HookEntry(".uploaded_image:UploadedImageHook", lambda c: c.task.image_pin and c.task.image_pin.upload),
    HookEntry(".resources:DeviceHook", lambda c: c.resources.devices),
    HookEntry(".resources:VolumeHook", lambda c: c.placed().group.volumes or data_paths(c.placed().group)),
    HookEntry(".no_sockets:NoSocketsHook", lambda c: c.placed().job.rehearsal),
    HookEntry(".restored_folders:RestoredFoldersHook", lambda c: c.placed().job.rehearsal),
    HookEntry(".anonymous_volumes:AnonymousVolumeHook", lambda c: c.task.driver in ("docker", "podman")),
    HookEntry(".csi:CSIVolumeHook", lambda c: c.placed().alloc.allocated_resources.shared.csi_volumes),
    HookEntry(".csi:CSIPluginHook", lambda c: c.task.csi_plugin_config is not None),
    HookEntry(".identity:IdentityHook", lambda c: c.task.identities, provides_secrets=True),
    HookEntry(".vault:VaultHook", lambda c: c.task.vault is not None, provides_secrets=True),
    HookEntry(".secrets:SecretHook", lambda c: c.task.secrets, provides_secrets=True),
    HookEntry(".encrypted_env:EncryptedEnvHook", lambda c: c.task.encrypted_env, provides_secrets=True),
    HookEntry(
        ".postgres:PostgresHook",
        lambda c: c.placed().group.postgres and not c.task.lifecycle,
        provides_secrets=True,
    ),
    HookEntry(".wal_archive:WalArchiveHook", lambda c: c.placed().group.postgres and not c.task.lifecycle),
    HookEntry(".payload:PayloadHook", lambda c: c.task.dispatch_payload is not None),
    HookEntry(".artifacts:ArtifactHook", lambda c: c.task.artifacts),
    HookEntry(".templates:TemplateHook", lambda c: c.task.templates, provides_secrets=True),
    HookEntry(".workspace:WorkspaceHook", lambda c: c.task.workspace is not None),
    HookEntry(".seeds:CopiesHook", lambda c: lasting_copies(c.placed().job, c.placed().group, c.task)),
    HookEntry(".seeds:SeedsHook", lambda c: any(mount.seed for mount in c.task.volume_mounts)),
    HookEntry(".service_rules:ServiceRulesHook", lambda c: c.task.services),
    HookEntry(".registry_login:RegistryLoginHook", lambda c: takes_login(c.task.driver, c.task.config)),
]

"""The system calls that a task may not make. Pure.

Theory: the refused calls change the machine and not only the task: mounts, modules, clocks, swap, kernel tracing, other
namespaces, kernel keyrings. Most of them also need a capability that tasks do not have, so this is a second protection.
For calls that need no capability (user namespaces, keyrings, userfaultfd, io_uring) it is the only one. A task with an
additional capability may make the calls that belong to it. The runtime skips unknown names, so a newer list works with
an older libseccomp.

A list of refusals ages. For each release, compare it with Docker's default profile (seccomp/default_linux.go of
moby/profiles), and refuse what that no longer allows. These stay allowed on purpose, because debuggers, sanitizers and
runtimes use them and they affect only the caller: personality, get_mempolicy and the lsm_ calls.
"""

from typing import Any

#: capability -> calls that are allowed with it.
_BY_CAPABILITY: dict[str, tuple[str, ...]] = {
    "SYS_ADMIN": (
        *("mount", "umount", "umount2", "mount_setattr", "move_mount", "open_tree", "fsopen", "fsmount"),
        *("open_tree_attr", "listns", "pciconfig_read", "pciconfig_write"),
        *("fsconfig", "fspick", "pivot_root", "setns", "unshare", "swapon", "swapoff", "quotactl"),
        *(
            "quotactl_fd",
            "lookup_dcookie",
            "fanotify_init",
            "setdomainname",
            "sethostname",
            "vm86",
            "vm86old",
        ),
    ),
    "SYS_MODULE": ("init_module", "finit_module", "delete_module", "create_module", "query_module"),
    "SYS_BOOT": ("reboot", "kexec_load", "kexec_file_load"),
    "SYS_TIME": (
        "settimeofday",
        "stime",
        "clock_settime",
        "clock_settime64",
        "clock_adjtime",
        "clock_adjtime64",
    ),
    "SYS_RAWIO": ("iopl", "ioperm"),
    "SYS_TTY_CONFIG": ("vhangup",),
    "SYS_PACCT": ("acct",),
    "SYS_PTRACE": ("kcmp", "process_madvise", "pidfd_getfd", "process_vm_readv", "process_vm_writev"),
    "DAC_READ_SEARCH": ("open_by_handle_at", "name_to_handle_at"),
    "SYS_NICE": ("mbind", "migrate_pages", "move_pages", "set_mempolicy", "set_mempolicy_home_node"),
    "SYSLOG": ("syslog",),
    "BPF": ("bpf",),
    "PERFMON": ("perf_event_open",),
}
_ALWAYS = (
    *("add_key", "keyctl", "request_key", "userfaultfd", "nfsservctl", "uselib", "ustat", "sysfs", "_sysctl"),
    *("get_kernel_syms", "io_uring_setup", "io_uring_enter", "io_uring_register"),
)
#: CLONE_NEW{CGROUP,UTS,IPC,USER,PID,NET,NS}
_NAMESPACE_FLAGS = (0x02000000, 0x04000000, 0x08000000, 0x10000000, 0x20000000, 0x40000000, 0x00020000)
#: AF_VSOCK reaches the hypervisor, past any network namespace. AF_ALG is the kernel's cryptography (CVE-2026-31431).
#: The others are obsolete protocols, whose modules any user could make the kernel load.
_SOCKET_FAMILIES = {
    "VSOCK": 40, "ALG": 38, "DECnet": 12, "ECONET": 19, "ATMSVC": 20, "IRDA": 23, "WANPIPE": 25, "ISDN": 34, "CAIF": 37,
}  # fmt: skip
#: the kernel ignores the upper half of an argument that is an int.
_INT_BITS = 0xFFFFFFFF
#: the bits that are 0 in every valid type of a socket: all but the type's number, SOCK_NONBLOCK and SOCK_CLOEXEC.
_NOT_OF_SOCKET_TYPE = _INT_BITS & ~(0xF | 0x800 | 0x80000)
_EPERM = 1
_ENOSYS = 38
_ARCHITECTURES = {
    "x86_64": ["SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32"],
    "aarch64": ["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"],
    "ppc64le": ["SCMP_ARCH_PPC64LE"],
    "s390x": ["SCMP_ARCH_S390X", "SCMP_ARCH_S390"],
    "riscv64": ["SCMP_ARCH_RISCV64"],
}


def profile(machine: str, capabilities: list[str], *, is_restricted: bool) -> dict[str, Any] | None:
    """Return `linux.seccomp` of an OCI configuration. None for an architecture whose names we do not know."""
    architectures = _ARCHITECTURES.get(machine)
    if architectures is None:
        return None
    granted = {name.removeprefix("CAP_") for name in capabilities}
    names = list(_ALWAYS)
    for capability, calls in _BY_CAPABILITY.items():
        if capability not in granted:
            names += calls
    rules: list[dict[str, Any]] = [{"names": names, "action": "SCMP_ACT_ERRNO", "errnoRet": _EPERM}]
    rules += (_socket_rule(family, is_restricted) for family in _SOCKET_FAMILIES.values())
    if "SYS_ADMIN" not in granted:
        # the flags are the first argument, but the second on s390
        index = 1 if machine == "s390x" else 0
        for flag in _NAMESPACE_FLAGS:
            argument = _masked(index, flag, flag)
            rules.append(
                {"names": ["clone"], "action": "SCMP_ACT_ERRNO", "errnoRet": _EPERM, "args": [argument]}
            )
        # its flags are in memory, which a filter cannot read; C libraries fall back to clone
        rules.append({"names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": _ENOSYS})
    return {"defaultAction": "SCMP_ACT_ALLOW", "architectures": architectures, "syscalls": rules}


def _socket_rule(family: int, is_restricted: bool) -> dict[str, Any]:
    """Refuses one family of sockets.

    32-bit x86, s390 and ppc64le also have socketcall, whose arguments are in memory. libseccomp applies the rule to it
    without the condition on the family, which refuses all its sockets. That is safe, but leaves the C library of these
    platforms without a network. So outside restricted namespaces the rule also requires a valid type as the second
    argument, where socketcall has an address.
    """
    conditions = [_masked(0, _INT_BITS, family)]
    if not is_restricted:
        conditions.append(_masked(1, _NOT_OF_SOCKET_TYPE, 0))
    return {"names": ["socket"], "action": "SCMP_ACT_ERRNO", "errnoRet": _EPERM, "args": conditions}


def _masked(index: int, mask: int, value: int) -> dict[str, Any]:
    return {"index": index, "value": mask, "valueTwo": value, "op": "SCMP_CMP_MASKED_EQ"}

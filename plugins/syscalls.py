"""Linux system calls that the standard library lacks, in every build of Python or in some.

Theory: whether `os` has `pidfd_open` or `memfd_create` depends on the headers that Python was compiled with, not on its
version or on the running kernel. conda-forge compiles against an old C library, so its builds have neither. These calls
therefore always go to the C library of the machine, and every build runs the same code. Each function raises OSError as
its counterpart in `os` would. This is the only module that uses ctypes.

The supervisor imports this module: keep it small.
"""

import ctypes
import os
import signal
import struct
import sys

#: the `idtype` with which `os.waitid` takes a pidfd.
P_PIDFD = 3

# system calls that were added in Linux 5.1 or later have the same number on all common architectures
_PIDFD_SEND_SIGNAL = 424
_PIDFD_OPEN = 434
_LANDLOCK_CREATE_RULESET = 444
_LANDLOCK_VERSION_FLAG = 1
_MFD_CLOEXEC = 1
_SPLICE_F_NONBLOCK = 2
_AT_SYMLINK_NOFOLLOW, _AT_EMPTY_PATH = 0x100, 0x1000
_STATX_BTIME, _STATX_BTIME_OFFSET, _STATX_BYTES = 0x800, 80, 256
_UTIME_NOW, _UTIME_OMIT = (1 << 30) - 1, (1 << 30) - 2
_PR_SET_PDEATHSIG = 1
_PR_SET_DUMPABLE = 4
_PR_SET_CHILD_SUBREAPER = 36
_PR_SET_NO_NEW_PRIVS = 38
_PR_SET_KEEPCAPS, _PR_CAP_AMBIENT, _PR_CAP_AMBIENT_RAISE = 8, 47, 2
_CAP_NET_BIND_SERVICE, _CAPABILITY_VERSION_3 = 10, 0x20080522

_libc = ctypes.CDLL(None, use_errno=True)
# commands import this module also on a Mac, and call nothing of it there
if sys.platform == "linux":
    # resolved now: `die_with_parent` runs between fork and exec, where the dynamic linker's lock may be held
    _libc_prctl, _libc_capset = _libc.prctl, _libc.capset


def _checked(result: int, path: str | None = None) -> int:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number), path)
    return result


def _syscall(*words: int) -> int:
    return _checked(_libc.syscall(*map(ctypes.c_long, words)))


def _prctl(option: int, value: int, second: int = 0) -> None:
    _checked(_libc_prctl(option, *map(ctypes.c_ulong, (value, second, 0, 0))))


def pidfd_open(pid: int) -> int:
    """Return a file descriptor that refers to a process, and becomes readable when it exits."""
    return _syscall(_PIDFD_OPEN, pid, 0)


def pidfd_send_signal(pidfd: int, number: int) -> None:
    """Send a signal to the process of a pidfd."""
    _syscall(_PIDFD_SEND_SIGNAL, pidfd, number, 0, 0)


def memfd_create(name: str) -> int:
    """Return a file descriptor of a new file in memory. It is closed on exec."""
    return _checked(_libc.memfd_create(name.encode(), _MFD_CLOEXEC))


def inotify_init() -> int:
    return _checked(_libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC))


def inotify_add_watch(fd: int, path: str, mask: int) -> int:
    return _checked(_libc.inotify_add_watch(fd, os.fsencode(path), ctypes.c_uint32(mask)), path)


def inotify_rm_watch(fd: int, watch: int) -> None:
    _checked(_libc.inotify_rm_watch(fd, watch))


def malloc_trim() -> None:
    """Return the free memory of the C heap to the kernel. Only glibc has this function, and needs it."""
    if hasattr(_libc, "malloc_trim"):
        _libc.malloc_trim(ctypes.c_size_t(0))


def tee(source: int, target: int, count: int) -> int:
    """Copy up to `count` bytes between two pipes without consuming them or blocking. Returns the number copied."""
    return _checked(_libc.tee(source, target, ctypes.c_size_t(count), _SPLICE_F_NONBLOCK))


def mount(source: str, target: str, kind: str, flags: int, data: str = "") -> None:
    """Call mount(2)."""
    paths = os.fsencode(source), os.fsencode(target)
    _checked(_libc.mount(*paths, kind.encode(), ctypes.c_ulong(flags), data.encode() or None), target)


def umount(target: str, flags: int) -> None:
    """Call umount2(2)."""
    _checked(_libc.umount2(os.fsencode(target), flags), target)


def syncfs(fd: int) -> None:
    """Wait until the file system that contains a file has written everything to disk."""
    _checked(_libc.syncfs(fd))


def birth_time_ns(fd: int) -> int:
    """Return when a file was created; 0 if its file system, the kernel or the C library does not tell."""
    result = ctypes.create_string_buffer(_STATX_BYTES)
    if not hasattr(_libc, "statx") or _libc.statx(fd, b"", _AT_EMPTY_PATH, _STATX_BTIME, result):
        return 0
    if not ctypes.c_uint32.from_buffer(result).value & _STATX_BTIME:
        return 0
    seconds = ctypes.c_int64.from_buffer(result, _STATX_BTIME_OFFSET).value
    return seconds * 10**9 + ctypes.c_uint32.from_buffer(result, _STATX_BTIME_OFFSET + 8).value


def touch_access_time(directory: int, name: str) -> None:
    """Set a file's atime, and so its ctime, to now. `os.utime` would also overwrite an mtime that has just changed."""
    times = (ctypes.c_long * 4)(0, _UTIME_NOW, 0, _UTIME_OMIT)
    _checked(_libc.utimensat(directory, os.fsencode(name), times, _AT_SYMLINK_NOFOLLOW), name)


def become_subreaper(*, enabled: bool = True) -> None:
    """Make this process the parent of all orphans among its descendants, or end that."""
    _prctl(_PR_SET_CHILD_SUBREAPER, enabled)


def die_with_parent(number: int = signal.SIGKILL) -> None:
    """Request a signal for this process when its parent exits. A change of user clears the request."""
    _prctl(_PR_SET_PDEATHSIG, number)


def forbid_new_privileges() -> None:
    """Make set-user-ID bits and file capabilities ineffective for this process and its descendants."""
    _prctl(_PR_SET_NO_NEW_PRIVS, 1)


def become_listener(uid: int) -> None:
    """Change from root to this user and group, and keep only the right to bind low ports, also across exec."""
    _prctl(_PR_SET_KEEPCAPS, 1)
    os.setgroups([])
    os.setgid(uid)
    os.setuid(uid)
    # the effective, permitted and inheritable sets, and then their upper halves
    sets = (ctypes.c_uint32 * 6)(*[1 << _CAP_NET_BIND_SERVICE] * 3)
    _checked(_libc_capset((ctypes.c_uint32 * 2)(_CAPABILITY_VERSION_3), sets))
    _prctl(_PR_CAP_AMBIENT, _PR_CAP_AMBIENT_RAISE, _CAP_NET_BIND_SERVICE)


def become_user(uid: int, gid: int, groups: list[int], capabilities: int) -> None:
    """Change from root to this user, with only the capabilities of this mask. Other processes cannot trace it."""
    _prctl(_PR_SET_KEEPCAPS, 1)
    os.setgroups(groups)
    os.setresgid(gid, gid, gid)
    os.setresuid(uid, uid, uid)
    _prctl(_PR_SET_DUMPABLE, 0)
    sets = (ctypes.c_uint32 * 6)(capabilities, capabilities)
    _checked(_libc_capset((ctypes.c_uint32 * 2)(_CAPABILITY_VERSION_3), sets))


SO_ATTACH_FILTER, SO_ATTACH_REUSEPORT_CBPF = 26, 51
_SOL_SOCKET, _BPF_RETURN_CONSTANT = 1, 6


def attach_constant_program(fd: int, option: int, result: int) -> None:
    """Give a socket a classic BPF program that always returns `result`. Raises: OSError."""
    instruction = ctypes.create_string_buffer(struct.pack("HBBI", _BPF_RETURN_CONSTANT, 0, 0, result))
    program = struct.pack("HP", 1, ctypes.addressof(instruction))
    _checked(_libc.setsockopt(fd, _SOL_SOCKET, option, program, len(program)))


def landlock_version() -> int:
    """Return the kernel's Landlock ABI version; 0 when Landlock is missing or disabled."""
    try:
        return _syscall(_LANDLOCK_CREATE_RULESET, 0, 0, _LANDLOCK_VERSION_FLAG)
    except OSError:
        return 0


def load_library(name: str) -> None:
    """Load a shared library into this process. Raises: OSError."""
    ctypes.CDLL(name)

"""Takes from this Python what a Mac lacks. It runs at the start of each process that has this folder on its path."""

import importlib
import json
import os
import sys
import sysconfig
import types

LINUX_FOLDERS = ("/proc/", "/sys/", "/run/", "/dev/shm/", "/etc/os-release")
#: the bytes of the path of a Unix socket.
SOCKET_PATH_MAX = 103


def refuse(event, arguments):
    if event in ("open", "os.listdir", "os.scandir") and isinstance(arguments[0], str | bytes | os.PathLike):
        if f"{os.fsdecode(arguments[0])}/".startswith(LINUX_FOLDERS):
            raise FileNotFoundError(2, "No such file or directory on a Mac", arguments[0])
    elif event in ("socket.bind", "socket.connect") and isinstance(arguments[1], str | bytes):
        path = os.fsencode(arguments[1])
        if path.startswith(b"\0") or len(path) > SOCKET_PATH_MAX:
            raise OSError(f"a Mac has no such Unix socket: {path!r}")
    elif event == "ctypes.dlopen" and ".so" in str(arguments[0]):
        raise OSError(f"a Mac has no {arguments[0]}")
    elif event == "ctypes.dlsym" and not str(arguments[1]).startswith(("Py", "_Py")):
        raise AttributeError(f"the C library of a Mac may have no {arguments[1]}")


def become_mac():
    # these choose files of this machine by the platform. Both work on a real Mac
    sysconfig.get_config_vars()
    import psutil

    for name in ("cpu_affinity", "io_counters", "ionice", "rlimit", "memory_maps", "cpu_num"):
        if name in vars(psutil.Process):
            delattr(psutil.Process, name)
    for module_name, names in json.loads(os.environ["LINUX_ONLY"]).items():
        module = importlib.import_module(module_name)
        for name in names:
            vars(module).pop(name, None)
        if hasattr(module, "__all__"):
            module.__all__ = [name for name in module.__all__ if name not in names]
    # they have looked for epoll and the like, and look again when they are next imported
    for name in ("selectors", "subprocess", "shutil"):
        sys.modules.pop(name, None)
    for name in ("spwd", "ossaudiodev"):
        sys.modules[name] = None
    proxies = sys.modules["_scproxy"] = types.ModuleType("_scproxy")
    proxies._get_proxies = dict
    proxies._get_proxy_settings = lambda: {"exclude_simple": True}
    os.uname = lambda: os.uname_result(("Darwin", "laptop", "24.0.0", "Darwin Kernel", "arm64"))
    sys.platform = "darwin"
    sys.addaudithook(refuse)


become_mac()

"""Directory trees with every kind of file, and their comparison."""

import os
import shutil
import stat
from contextlib import suppress
from pathlib import Path

NAMES = ["a", "a.b", "b", "ü", os.fsdecode(b"\xff\n"), "c" * 200]


def described(root):
    """Everything that a copy must keep, by path."""
    found, first = {}, {}
    for path in [
        Path(root),
        *sorted(Path(top, name) for top, dirs, names in os.walk(root) for name in dirs + names),
    ]:
        facts, name = path.lstat(), os.path.relpath(path, root)
        content = (
            path.read_bytes() if stat.S_ISREG(facts.st_mode) else path.is_symlink() and os.readlink(path)
        )
        keys = (key for key in os.listxattr(path, follow_symlinks=False) if key != "security.selinux")
        xattrs = {key: os.getxattr(path, key, follow_symlinks=False) for key in keys}
        found[name] = (
            facts.st_mode,
            facts.st_uid,
            facts.st_gid,
            facts.st_mtime_ns,
            content,
            xattrs,
            first.setdefault(facts.st_ino, name),
        )
    return found


def change(root, random, count):
    """Make random changes, also such that keep a file's size and modification time."""
    for _ in range(count):
        folders = sorted(Path(top) for top, _, _ in os.walk(root))
        path, other = (random.choice(folders[:4]) / random.choice(NAMES) for _ in range(2))
        is_file = path.is_file() and not path.is_symlink()
        with suppress(OSError):
            match random.choice("ffffeeedlhhprrxmt"):
                case "f":
                    path.unlink(missing_ok=True)
                    path.write_bytes(random.randbytes(random.choice([0, 5, 16384, 70000])))
                case "e" if is_file:
                    facts = path.stat()
                    with path.open("r+b") as file:
                        file.seek(random.randrange(facts.st_size + 1))
                        file.write(random.choice([b"x", bytes(33000)])[: facts.st_size - file.tell()])
                    os.utime(path, ns=(facts.st_mtime_ns, facts.st_mtime_ns))
                case "d":
                    path.mkdir()
                case "l":
                    path.symlink_to(random.choice(["/nowhere", "..", "a"]))
                case "h":
                    os.link(path, other, follow_symlinks=False)
                case "p":
                    os.mkfifo(path)
                case "r":
                    path.rename(other)
                case "x":
                    shutil.rmtree(path, ignore_errors=True) if path.is_dir() else path.unlink()
                case "m" if is_file:
                    if os.geteuid() == 0:
                        os.chown(path, 999, 70000)
                    path.chmod(random.choice([0o4755, 0o600, 0o444]))
                    os.setxattr(path, "user.note", random.randbytes(9))
                case "t" if is_file:
                    os.truncate(path, random.choice([1, 200_000]))

"""`make dist`: builds the self-contained file, its list of components, both wheels and checksums. Arguments: CACHE OUT.

Theory: conda-pack makes a relocatable copy of an environment from conda-forge. pip adds encamp and its dependencies to
that copy, which is then appended to a shell script. `daemon/cli/installer` does the rest on the target machine.
"""

import hashlib
import json
import platform
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

lazy import conda_pack

from contrib.release import components
from contrib.release.runtime import BUNDLED, GLIBC, install
from encamp import __version__
from tests.support.wheels import copy_checkout

#: dependencies of Python that only compilers, windows and its interactive prompt need; and GCC's runtime, which
#: every distribution has.
LEFT_OUT = ("ld_impl", "tk", "libedit", "ncurses", "libpython", "libgcc", "libgomp", "_openmp_mutex")
_UNUSED = (
    *("compiler_compat", "etc", "man", "share/man", "share/doc", "share/info", "ssl/certs", "**/__pycache__"),
    *("lib/*.a", "lib/cmake", "lib/pkgconfig", "lib/libpython*", "lib/python3.1"),
    *("lib/python*/idlelib", "lib/python*/tkinter", "lib/python*/turtledemo"),
    "lib/python*/site-packages/numpy/**/tests",
    # these contain the path of this build
    *("lib/python*/site-packages/bin", "lib/python*/site-packages/*.dist-info/direct_url.json"),
)
MACHINE = platform.machine()
#: in the self-contained file.
_COMPONENTS = "share/licenses/components.cdx.json"
#: the LGPL asks that this is said where the library is passed on.
_PSYCOPG = """\
psycopg and psycopg-binary, which Patroni uses, are under the GNU Lesser General Public License 3.0
(lib/*/site-packages/psycopg-*.dist-info/licenses), which adds to the GNU General Public License 3.0
(https://www.gnu.org/licenses/gpl-3.0.txt). They are unchanged, and may be replaced in lib/*/site-packages.
Their source is at https://github.com/psycopg/psycopg, in the versions that components.cdx.json names.
psycopg-binary contains libpq and the libraries that it needs; see lib/*/site-packages/psycopg_binary-*.dist-info/sboms.
"""
_PIP = ("-m", "pip", "--quiet", "--disable-pip-version-check")


def _run(*words: str | Path) -> None:
    done = subprocess.run(words, capture_output=True, text=True, timeout=1800)
    if done.returncode:
        raise SystemExit(f"`{' '.join(map(str, words))}` failed:\n{done.stdout}{done.stderr}")


def _remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def _sha256(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def build_wheel(work: Path) -> Path:
    _run(sys.executable, *_PIP, "wheel", "--no-deps", "-w", work, copy_checkout(work / "source"))
    return next(work.glob("encamp-*.whl"))


def _build_client(work: Path) -> Path:
    source = copy_checkout(work / "client") / "contrib/client"
    _run(sys.executable, *_PIP, "wheel", "--no-deps", "-w", work, source)
    return next(work.glob("encamp_client-*.whl"))


def build_tree(wheel: Path, cache: Path, work: Path) -> Path:
    """All that the file contains, as a directory in `work`."""
    conda, tree = work / "conda", work / "tree"
    # solved again for each build, so that a release has the latest security fixes
    install(conda)
    bundled = _copy_environment(conda, tree)
    site = next(tree.glob("lib/python3.??/site-packages"))
    pip, wanted = (
        (conda / "bin/python", "-I", *_PIP),
        (f"{wheel}[nvidia,batch]", "--find-links", cache / "wheels"),
    )
    # --platform accepts only wheels, so dependencies that are published as source are built first
    _run(*pip, "wheel", "--wheel-dir", cache / "wheels", *wanted)
    tags = ["2014", *(f"_2_{minor}" for minor in range(17, GLIBC + 1))]
    platforms = [f"--platform=manylinux{tag}_{MACHINE}" for tag in tags]
    _run(*pip, "install", "--no-compile", "--only-binary=:all:", *platforms, "--target", site, *wanted)
    bundled += components.in_site_packages(site)
    _keep_uv_as_program(site, tree)
    (tree / "share/licenses/psycopg").write_text(_PSYCOPG)
    for pattern in _UNUSED:
        for path in list(tree.glob(pattern)):
            _remove(path)
    (tree / _COMPONENTS).write_text(components.bill_of_materials(__version__, bundled))
    # a server cannot write these files, and would compile every module at each start
    _run(conda / "bin/python", "-I", "-m", "compileall", "-q", "-j0", "-s", tree, site.parent)
    return tree


def _keep_uv_as_program(site: Path, tree: Path) -> None:
    """It comes from its makers' wheel, which the tests use too; conda-forge may lag behind."""
    (site / "bin/uv").rename(tree / "bin/uv")
    next(site.glob("uv-*.dist-info/licenses")).rename(tree / "share/licenses/uv")
    for path in (site / "uv", *site.glob("uv-*.dist-info")):
        _remove(path)


def _copy_environment(conda: Path, tree: Path) -> list[components.Component]:
    """Make a relocatable copy of the files that are needed, with their licenses. Returns their packages."""
    records = [json.loads(path.read_text()) for path in sorted(conda.glob("conda-meta/*.json"))]
    kept = [each for each in records if not each["name"].startswith(LEFT_OUT)]
    programs = {f"bin/{name}" for names in BUNDLED.values() for name in names}
    unused = {str(path.relative_to(conda)) for pattern in _UNUSED for path in conda.glob(pattern)}
    wanted = programs | {
        name
        for each in kept
        for name in each["files"]
        if not name.startswith(("bin/", "sbin/")) and unused.isdisjoint([name, *map(str, Path(name).parents)])
    }
    # conda-unpack fails if a file is removed after it was packed
    files = [each for each in conda_pack.CondaEnv.from_prefix(str(conda)).files if each.target in wanted]
    archive = conda_pack.CondaEnv(str(conda), files).pack(output=f"{tree}.tar")
    tree.mkdir()
    _run("tar", "-xf", archive, "-C", tree)
    lines = [
        "Packages from conda-forge. Python packages have their licenses in lib/*/site-packages/*.dist-info.",
        "",
    ]
    for each in kept:
        lines.append(f"{each['name']} {each['version']} {each['build']}: {each['license']}")
        if (texts := Path(each["extracted_package_dir"], "info/licenses")).exists():
            shutil.copytree(texts, tree / "share/licenses" / each["name"], dirs_exist_ok=True)
    (tree / "share/licenses/README").write_text("\n".join(lines) + "\n")
    return [components.of_conda(record) for record in kept]


def pack(tree: Path, version: str, out: Path, level: int = 6) -> Path:
    """Write the self-contained file into the directory `out`. `level`: of the compression."""
    archive, target = tree.with_suffix(".tar.gz"), out / f"encamp-{version}-linux-{MACHINE}"
    neutral = ("--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--mode=u+w,go=rX")
    _run("tar", "-cf", archive, "-I", f"gzip -n{level}", *neutral, "-C", tree, ".")
    header = Path(__file__).with_name("header.sh").read_text()
    values = {
        "VERSION": version,
        "MACHINE": MACHINE,
        "GLIBC": GLIBC,
        "SHA256": _sha256(archive),
        "LINE": header.count("\n") + 1,
        # with a reserve, because the running agent may write to the same disk
        "MIB": sum(path.lstat().st_size + 4096 for path in tree.rglob("*")) // 2**20 + 64,
    }
    for name, value in values.items():
        header = header.replace(f"@{name}@", str(value))
    target.write_bytes(header.encode() + archive.read_bytes())
    target.chmod(0o755)
    archive.unlink()
    return target


def main(cache: Path, out: Path) -> None:
    out.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as work:
        wheel = build_wheel(Path(work))
        tree = build_tree(wheel, cache, Path(work))
        installer = pack(tree, __version__, out)
        files = [
            installer,
            Path(shutil.copy(tree / _COMPONENTS, out / f"encamp-{__version__}-{MACHINE}.cdx.json")),
        ]
        files += [Path(shutil.copy(path, out)) for path in (wheel, _build_client(Path(work)))]
    (out / "SHA256SUMS").write_text("".join(f"{_sha256(each)}  {each.name}\n" for each in files))
    print(*files, out / "SHA256SUMS", sep="\n")


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))

"""Small wheels, and Python environments that have the libraries of this one."""

import sysconfig
import venv
import zipfile


def wheel(folder, name, version, files, *, requires=(), plugin="", script=""):
    """`plugin`: the name of an entry point for the module `name`. `script`: that of a console script for its `main`."""
    points = f"[encamp.plugins]\n{plugin} = {name}\n" if plugin else ""
    points += f"[console_scripts]\n{script} = {name}:main\n" if script else ""
    info = f"{name}-{version}.dist-info"
    needs = "".join(f"Requires-Dist: {each}\n" for each in requires)
    files = files | {
        f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{needs}",
        f"{info}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        f"{info}/entry_points.txt": points,
    }
    files[f"{info}/RECORD"] = "".join(f"{path},,\n" for path in files)
    folder.mkdir(exist_ok=True)
    path = folder / f"{name}-{version}-py3-none-any.whl"
    with zipfile.ZipFile(path, "w") as archive:
        for inner, text in files.items():
            archive.writestr(inner, text)
    return path


def environment(home):
    """Returns its Python."""
    venv.create(home, symlinks=True)
    (next(home.glob("lib/*/site-packages")) / "outer.pth").write_text(sysconfig.get_path("purelib"))
    return str(home / "bin/python")

"""`encamp fmt`: lays out HCL files."""

import shutil
import sys
import tempfile
from pathlib import Path

import click

from daemon.cli.framework import command, option
from daemon.cli.terminal.console import Console
from daemon.jobspec.hcl.layout import laid_out
from daemon.model.errors import InvalidInput


@command("fmt", example="encamp fmt web.nomad.hcl\nencamp fmt -check -recursive jobs")
@click.argument("paths", nargs=-1, metavar="[PATH]...", type=click.Path(exists=True, allow_dash=True))
@option("-check", is_flag=True, help="Change nothing, and exit with 1 if a file would change.")
@option("-recursive", is_flag=True, help="Also format the files in subdirectories.")
@option("-list/-no-list", "lists", default=True, help="Print the names of the files that change.")
@option("-write/-no-write", "writes", default=True, help="Change the files.")
def fmt(paths: tuple[str, ...], check: bool, recursive: bool, lists: bool, writes: bool) -> int:
    """Indent HCL files, and align their equals signs. Needs no agent.

    PATH is a file, a directory with .hcl and .nomad files, or `-` for stdin. The default is the current directory.
    """
    console = Console()
    if paths == ("-",):
        data = sys.stdin.buffer.read()
        tidy = _formatted(data, "<stdin>")
        if not check:
            console.write_bytes(tidy)
        return int(check and tidy != data)
    files = [file for path in paths or (".",) for file in _files(Path(path), recursive)]
    # an error in one file leaves all of them unchanged
    changed = {
        file: tidy for file in files if (tidy := _formatted(data := file.read_bytes(), str(file))) != data
    }
    for file, tidy in changed.items():
        if lists:
            console.line(str(file))
        if writes and not check:
            _replace(file.resolve(), tidy)
    return int(check and bool(changed))


def _files(path: Path, recursive: bool) -> list[Path]:
    found = path.glob("**/*" if recursive else "*")
    return (
        sorted(each for each in found if each.suffix in (".hcl", ".nomad") and each.is_file())
        if path.is_dir()
        else [path]
    )


def _formatted(data: bytes, name: str) -> bytes:
    """Changes only spaces and line breaks, as single bytes. So it decodes nothing, and would damage UTF-16."""
    if b"\0" in data:
        raise InvalidInput(f"{name} was not formatted: it is UTF-16, UTF-32 or binary; save it as UTF-8")
    try:
        return laid_out(data.decode(errors="surrogateescape")).encode(errors="surrogateescape")
    except InvalidInput as error:
        raise InvalidInput(f"{name} was not formatted: {error.message}") from None


def _replace(file: Path, data: bytes) -> None:
    """A full disk must not cut the file short."""
    with tempfile.TemporaryDirectory(dir=file.parent) as directory:
        new = Path(directory, file.name)
        new.write_bytes(data)
        shutil.copymode(file, new)
        new.replace(file)

"""Reads the source of an artifact and its options: what is downloaded, and how it is unpacked. Pure.

Theory: Nomad's short forms are understood (`github.com/user/repo`, `git::URL`, `git@host:path`, `URL//folder`, options
in the query). What encamp downloads in another way is refused by name, with what to write instead. Options are taken
out of the query; everything else in it stays as it is, byte for byte, because signed URLs depend on it.
"""

import re
from collections.abc import Mapping
from typing import NamedTuple
from urllib.parse import SplitResult, unquote, urlencode, urlsplit

from daemon.fetch.order import is_file_name
from daemon.jobspec.diagnostics import nearest

#: length of the checksums in hexadecimal digits.
CHECKSUMS = {"md5": 32, "sha1": 40, "sha256": 64, "sha512": 128}
#: ending of a name -> how the file is unpacked.
ARCHIVES = {
    **dict.fromkeys(("tar", "tar.gz", "tgz", "tar.bz2", "tbz2", "tar.xz", "txz", "tar.zst", "tzst"), "tar"),
    **{kind: kind for kind in ("zip", "gz", "bz2", "xz", "zst")},
}
#: archives of one file, which has no name in them.
PACKED_FILES = ("gz", "bz2", "xz", "zst")
_LINKS = "external_links"
_HTTP_OPTIONS = ("archive", "checksum", "filename", _LINKS)
_GIT_OPTIONS = ("ref", "depth", "sshkey", _LINKS)
#: values of `archive` that leave a file packed. In Nomad the second kind does, too.
_NO, _YES = ("false", "0"), ("true", "1")
_FORCED = re.compile(r"([A-Za-z0-9]+)::(.+)", re.DOTALL)
_SCP = re.compile(r"([\w.-]+)@([\w.-]+):(?!//)/?(.+)")
_FORGES = ("github.com/", "gitlab.com/", "bitbucket.org/")
_COMMIT = re.compile(r"[0-9a-f]{40}")
_GCS = re.compile(r"(?:(?:https://)?www\.googleapis\.com/storage/v1/|gs://)(.+)")
#: the path of an object in Google's JSON API, which has the same prefix as the short form.
_GCS_API = re.compile(r"b/[^/]+/o/.+")
_S3 = re.compile(r"(?:s3://)?([\w.-]+\.amazonaws\.com/.+)")


class SourceError(ValueError):
    """The source cannot be downloaded. `key`: what is wrong, `source` or `options`."""

    def __init__(self, message: str, advice: str = "", key: str = "source") -> None:
        super().__init__(message)
        self.message = message
        self.advice = advice
        self.key = key

    def __str__(self) -> str:
        """On one line."""
        return f"{self.message} ({self.advice})" if self.advice else self.message


class Source(NamedTuple):
    """What is downloaded. `url` has no options and no folder any more."""

    is_git: bool
    url: str
    #: of the file, or of the repository.
    name: str
    #: only this folder or file of an archive or repository.
    inner: str = ""
    #: tar, zip, gz, bz2, xz or zst; "": it is not unpacked.
    archive: str = ""
    #: TYPE:HEX; "": none.
    checksum: str = ""
    #: URL of a file with checksums; "": none.
    checksum_url: str = ""
    ref: str = ""
    #: commits of the history; 0: all.
    depth: int = 0
    ssh_key: str = ""
    #: symbolic links may point outside the artifact.
    external_links: bool = False
    #: warnings about options that may not do what their author expects.
    warnings: tuple[str, ...] = ()

    @property
    def is_commit(self) -> bool:
        """Whether `ref` names one commit for ever."""
        return _COMMIT.fullmatch(self.ref) is not None


def read_source(source: str, options: Mapping[str, str]) -> Source:
    """Raises: SourceError."""
    is_git, text = _getter(source.strip())
    text = _with_plain_spaces(text)
    text, inner = _inner(text)
    url, taken = _without_options(text, _GIT_OPTIONS if is_git else _HTTP_OPTIONS)
    parts = _split(url, is_git=is_git)
    # decoded first: an encoded slash separates folders, too
    name = unquote(parts.path).rstrip("/").rpartition("/")[2]
    settings = {**taken, **options}
    external_links = _flag(_LINKS, settings.pop(_LINKS, "false"))
    if is_git:
        return _git(url, name.removesuffix(".git"), inner, settings)._replace(external_links=external_links)
    is_s3 = (
        source.strip().lower().startswith("s3:") or _S3.fullmatch(url.removeprefix("https://")) is not None
    )
    url, warnings = _with_parameters(url, settings, is_s3=is_s3)
    found = _file(url, name, inner, settings, bare_checksum="checksum" not in options)
    if settings.get("archive", "").lower() in _YES:
        warnings += (
            'archive = "true" is not an archive format, so the file is not unpacked; remove the option',
        )
    return found._replace(warnings=warnings, external_links=external_links)


def _flag(key: str, value: str) -> bool:
    if value.lower() not in (*_NO, *_YES):
        raise SourceError(f'{key} must be true or false, not "{value}"', "", "options")
    return value.lower() in _YES


def _with_plain_spaces(text: str) -> str:
    """The URL with the spaces after its host written as %20."""
    scheme, slashes, rest = text.partition("://")
    host, slash, path = rest.partition("/")
    return f"{scheme}{slashes}{host}{slash}{path.replace(' ', '%20')}"


def _with_parameters(url: str, settings: Mapping[str, str], *, is_s3: bool) -> tuple[str, tuple[str, ...]]:
    """The URL with the options that are not ours in its query, where Nomad puts them too, and warnings."""
    sent, warnings = {}, []
    for key, value in settings.items():
        if key in _HTTP_OPTIONS:
            continue
        if key.startswith("aws_"):
            advice = "use a presigned URL, which needs no key: `aws s3 presign`"
            raise SourceError(f"{key} is not used: encamp does not sign requests", advice, "options")
        # a checksum with a typo in its name must not pass unchecked
        if advice := nearest(key, _HTTP_OPTIONS):
            raise SourceError(f'there is no option "{key}" for this type of source', advice, "options")
        if is_s3 and key == "region":
            warnings.append("region has no effect: the URL alone determines the object's location")
        elif is_s3 and key == "version":
            sent["versionId"] = value
        else:
            sent[key] = value
            warnings.append(
                f'"{key}" is not an option for this type of source, and is sent in the query of the URL'
            )
    if sent:
        url += ("&" if "?" in url else "?") + urlencode(sent)
    return url, tuple(warnings)


def _getter(text: str) -> tuple[bool, str]:
    """Whether git fetches it, and the URL."""
    forced = _FORCED.fullmatch(text)
    getter, text = (forced[1].lower(), forced[2]) if forced else ("", text)
    if getter not in ("", "git", "http", "https", "s3", "gcs"):
        raise SourceError(
            f'artifacts are fetched over https and by git, not by "{getter}::"', "git::https://..."
        )
    # objects in buckets are plain downloads, without the node's credentials: they are public, or the URL is signed
    if google := _GCS.fullmatch(text):
        if _GCS_API.fullmatch(google[1]) and not text.startswith("gs://"):
            return False, f"https://www.googleapis.com/storage/v1/{google[1]}"
        return False, f"https://storage.googleapis.com/{google[1]}"
    if amazon := _S3.fullmatch(text):
        return getter == "git", f"https://{amazon[1]}"
    if text.startswith("s3://"):
        bucket, _, key = text.removeprefix("s3://").partition("?")[0].partition("/")
        advice = f"https://{bucket}.s3.REGION.amazonaws.com/{key}, or a signed URL from `aws s3 presign`"
        raise SourceError("s3://BUCKET/KEY does not specify the server that hosts the bucket", advice)
    if _SCP.fullmatch(text):
        user, host, path = _SCP.fullmatch(text).groups()  # type: ignore[union-attr]
        return True, f"ssh://{user}@{host}/{path}"
    if text.startswith(_FORGES):
        host, *path = text.split("/")
        if len(path) < 2:
            raise SourceError(f'"{text}" does not name a repository', "github.com/USER/REPOSITORY")
        return True, _repository(host, path)
    return getter == "git", text


def _repository(host: str, path: list[str]) -> str:
    """The URL of a repository at a forge. What follows its name is a folder in it."""
    user, rest = path[0], "/".join(path[1:])
    rest, mark, query = rest.partition("?")
    name, _, inner = rest.partition("/")
    inner = inner.strip("/")
    return (
        f"https://{host}/{user}/{name.removesuffix('.git')}.git{f'//{inner}' if inner else ''}{mark}{query}"
    )


def _inner(text: str) -> tuple[str, str]:
    """The URL without the folder that follows `//`, and that folder."""
    text, mark, query = text.partition("?")
    scheme, slashes, rest = text.partition("://")
    if not slashes:
        return text + mark + query, ""
    outer, _, inner = rest.partition("//")
    inner = "/".join(part for part in unquote(inner).split("/") if part not in ("", "."))
    if ".." in inner.split("/") or "\0" in inner:
        raise SourceError(f'"//{inner}" is not a valid subdirectory of the source', "URL//directory")
    return f"{scheme}://{outer}{mark}{query}", inner


def _without_options(url: str, names: tuple[str, ...]) -> tuple[str, dict[str, str]]:
    """The URL without these parameters, and their values."""
    before, _, query = url.partition("?")
    kept, taken = [], {}
    for part in filter(None, query.split("&")):
        name, _, value = part.partition("=")
        if name in names:
            taken[name] = unquote(value)
        else:
            kept.append(part)
    return f"{before}?{'&'.join(kept)}" if kept else before, taken


def _split(url: str, *, is_git: bool) -> SplitResult:
    try:
        parts = urlsplit(url)
        is_good = parts.port != 0
    except ValueError:
        raise SourceError(f'"{url}" is not a URL', "https://HOST/PATH") from None
    known = ("http", "https", "ssh") if is_git else ("http", "https")
    if parts.scheme in known and parts.hostname and is_good and url.isprintable() and " " not in url:
        return parts
    if parts.scheme == "file" or url.startswith(("/", ".")):
        advice = (
            'mount files of the node with a host volume, or upload a folder beside the job file: "./PATH"'
        )
        raise SourceError("files of the node cannot be artifacts", advice)
    if not parts.scheme or "://" not in url:
        raise SourceError(f'"{url}" does not specify a protocol', f"https://{url}")
    advice = "git::https://... or git::ssh://..." if parts.scheme in ("git", "ssh") else ""
    raise SourceError(f'"{url}" is not a URL of {", ".join(known[:-1])} or {known[-1]}', advice)


def _git(url: str, name: str, inner: str, settings: dict[str, str]) -> Source:
    if "checksum" in settings:
        message = "a git source cannot have a checksum"
        raise SourceError(message, "set ref to a commit id to pin the content", "options")
    for key, value in settings.items():
        if key not in _GIT_OPTIONS and not (key == "archive" and value.lower() in _NO):
            advice = nearest(key, _GIT_OPTIONS) or f"known here: {', '.join(_GIT_OPTIONS)}"
            raise SourceError(f'there is no option "{key}" for this type of source', advice, "options")
    depth = settings.get("depth", "0") or "0"
    if not depth.isdecimal():
        raise SourceError(f'depth must be a number of commits, not "{depth}"', 'depth = "1"', "options")
    ref, key = settings.get("ref", ""), settings.get("sshkey", "")
    if ref.startswith("-") or any(char.isspace() for char in ref):
        raise SourceError(f'"{ref}" is not a branch, a tag or a commit', "", "options")
    is_unused = key and not url.startswith("ssh://")
    warnings = (
        ("sshkey is used only for submodules over ssh, because the source is not an ssh URL",)
        if is_unused
        else ()
    )
    return Source(True, url, name, inner, ref=ref, depth=int(depth), ssh_key=key, warnings=warnings)


def _file(url: str, name: str, inner: str, settings: dict[str, str], *, bare_checksum: bool) -> Source:
    wanted = settings.get("filename", "")
    if wanted and not is_file_name(wanted):
        raise SourceError(f'filename must be a name without directories, not "{wanted}"', "", "options")
    if name and not wanted and not is_file_name(name):
        raise SourceError(
            f"the URL ends with {name!r}, which is not a valid file name", 'filename = "NAME" in options'
        )
    archive = archive_of(name, settings.get("archive", ""))
    if inner and archive in ("", *PACKED_FILES):
        raise SourceError(
            f'"//{inner}" selects a path in an archive or a repository, and {name or url} is neither'
        )
    value, is_url = settings.get("checksum", ""), settings.get("checksum", "").startswith("file:")
    checksum = "" if is_url or not value else read_checksum(value, bare=bare_checksum)
    checksum_url = value.removeprefix("file:") if is_url else ""
    if is_url:
        _split(checksum_url, is_git=False)
    return Source(False, url, wanted or name, inner, archive, checksum, checksum_url)


def archive_of(name: str, wanted: str) -> str:
    """How a file is unpacked: as the job says, or as its name ends. Raises: SourceError."""
    if wanted.lower() in (*_NO, *_YES):
        return ""
    endings = [wanted] if wanted else [".".join(name.lower().split(".")[-count:]) for count in (2, 1)]
    if not wanted and "." not in name:
        return ""
    for ending in endings:
        if ending in ARCHIVES:
            return ARCHIVES[ending]
    if wanted:
        advice = nearest(wanted, ARCHIVES) or f"formats: {', '.join(ARCHIVES)}, or false"
        raise SourceError(f'there is no archive format "{wanted}"', advice, "options")
    return ""


def read_checksum(text: str, *, bare: bool) -> str:
    """A checksum as TYPE:HEX in lower case. `bare`: the type may be missing. Raises: SourceError."""
    kind, colon, value = text.lower().rpartition(":")
    by_length = {length: name for name, length in CHECKSUMS.items()}
    if not colon:
        guess = by_length.get(len(value), "sha256")
        if not bare:
            raise SourceError("a checksum must begin with its type", f'checksum = "{guess}:..."', "options")
        kind = guess
    if kind not in CHECKSUMS:
        advice = nearest(kind, CHECKSUMS) or f"types: {', '.join(CHECKSUMS)}"
        raise SourceError(f'there is no checksum type "{kind}"', advice, "options")
    if len(value) != CHECKSUMS[kind] or not set(value) <= set("0123456789abcdef"):
        message = (
            f"a checksum of {kind} has {CHECKSUMS[kind]} hexadecimal digits, not {len(value)} characters"
        )
        raise SourceError(message, "", "options")
    return f"{kind}:{value}"

"""Reads text of any dialect into one evaluated `Body`.

Theory: JSON is recognised by its first character. Other text is parsed as HCL2. If that fails, the classic dialect is
tried. If both fail, the error of HCL2 is reported. If the classic dialect accepts the text but would misread it, that
reason is reported as well. Size, encoding and control characters are checked first, so that a binary or huge file costs
nothing.
"""

import re

from msgspec import Struct, field

from daemon.folders.text import NotText, lines, read_text
from daemon.jobspec.body import Body, body_of_value
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, DiagnosticKind, error
from daemon.jobspec.source import Source
lazy from daemon.jobspec.hcl.build import read_body
lazy from daemon.jobspec.hcl.classic import ClassicRefused, ClassicSyntaxError, read_classic
lazy from daemon.jobspec.hcl.expand import Expander
lazy from daemon.jobspec.hcl.grammar import SyntaxFault
lazy from daemon.jobspec.hcl.nodes import RawBody
lazy from daemon.jobspec.hcl.scope import Scope
lazy from daemon.jobspec.hcl.typing_marks import with_plain_spaces
lazy from daemon.jobspec.jsontext import read_json

#: Nomad stores sources up to 1 MB. No larger file was written by hand.
SIZE_MAX_BYTES = 2 * 1024 * 1024
#: control characters other than white space, and single surrogates.
_NO_TEXT = re.compile("[\x00-\x08\x0e-\x1f\ud800-\udfff]")


class Document(Struct):
    """The result of reading. `format` is hcl2, hcl1 or json; `is_api`: the HTTP API's JSON form."""

    source: Source
    format: str = "hcl2"
    body: Body | None = None
    is_api: bool = False
    found: list[Diagnostic] = field(default_factory=list)


def decode_text(data: str | bytes, name: str) -> tuple[Source, list[Diagnostic]]:
    """The text of a file, or an error if the file is not text."""
    if isinstance(data, bytes):
        if len(data) > SIZE_MAX_BYTES:
            return _refused(name, f"the file has more than {SIZE_MAX_BYTES} bytes")
        try:
            text = read_text(data)
        except NotText as failure:
            source = Source(name, failure.before + "\ufffd")
            place = source.range(len(failure.before), len(failure.before) + 1)
            return source, [error(f"this is not text: {failure}", place)]
    else:
        text = lines(data)
        if len(text) > SIZE_MAX_BYTES:
            return _refused(name, f"the file has more than {SIZE_MAX_BYTES} characters")
    source = Source(name, text.removeprefix("\ufeff"))
    wrong = _NO_TEXT.search(source.text)
    if wrong is None:
        return source, []
    if wrong.group() >= "\ud800":
        return _refused(name, "this is not text: it contains half of a surrogate pair")
    what = f"this is not text: it contains the control character 0x{ord(wrong.group()):02x}"
    return source, [error(what, source.range(wrong.start(), wrong.end()))]


def _refused(name: str, summary: str) -> tuple[Source, list[Diagnostic]]:
    source = Source(name, "")
    return source, [error(summary, source.whole())]


def is_json(text: str) -> bool:
    """Whether a text is JSON and not HCL, by its first character."""
    return text.lstrip()[:1] == "{"


def read_plain(source: Source, *, runtime: bool = False) -> Document:
    """Read a text without variables (the agent's configuration) in any dialect. `runtime`: it may have `${attr.X}`."""
    document = Document(source)
    try:
        if is_json(source.text):
            document.format = "json"
            document.body = body_of_value(read_json(source))
            return document
        raw = read_hcl(source, document)
        if raw is not None:
            expander = Expander()
            document.body = expander.body(raw, Scope(runtime=runtime))
            document.found += expander.found
    except DiagnosticError as failure:
        document.found += failure.diagnostics
    return document


def read_file(data: str | bytes, name: str, *, runtime: bool = False) -> Document:
    """Decode and read a file without variables."""
    source, found = decode_text(data, name)
    return Document(source, found=found) if found else read_plain(source, runtime=runtime)


def read_hcl(source: Source, document: Document) -> RawBody | None:
    """The raw body of HCL2. None when the text is in the classic dialect; then `document.body` has the result.

    Raises: DiagnosticError when neither dialect accepts the text.
    """
    document.found += with_plain_spaces(source)
    try:
        raw = read_body(source)
        document.found += raw.found
        return raw
    except SyntaxFault as modern:
        try:
            document.body = read_classic(source, forced=False)
        except ClassicRefused as refused:
            if any(diagnostic.kind is DiagnosticKind.SHELL_SYNTAX for diagnostic in modern.diagnostics):
                raise modern from None  # the cause is known, and the other dialect would only distract
            reason = refused.diagnostics[0]
            note = f"the file is not valid in the classic dialect either: {reason.summary}"
            also = error(note, reason.range, suggestion=reason.suggestion)
            raise DiagnosticError(*modern.diagnostics, also) from None
        except ClassicSyntaxError:
            raise modern from None
        document.format = "hcl1"
        return None


def read_classic_document(source: Source) -> Document:
    """Read a text that, according to the user, is in the classic dialect."""
    document = Document(source, format="hcl1")
    try:
        document.body = read_classic(source, forced=True)
    except DiagnosticError as failure:
        document.found += failure.diagnostics
    return document

"""Errors of templates say where they are, nothing runs for ever, and no text crashes the engine."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from daemon.template import envfile
from daemon.template.faults import TemplateFault, Waits
from daemon.template.render import NAMES, Options, read
from tests.support.template_sources import fault, made

#: ten lines of YAML that stand for a billion values.
_BILLION = "a0: &a0 [1]\n" + "".join(
    f"a{at}: &a{at} [{','.join(10 * [f'*a{at - 1}'])}]\n" for at in range(1, 10)
)
#: a list that holds another one twice, forty times over.
_DOUBLED = (
    '{{ $a := sprig_list (sprig_repeat 1000 "a") }}{{ range loop 40 }}{{ $a = sprig_list $a $a }}{{ end }}'
)
_LARGE = '{{ $a := sprig_repeat 100000 "0123456789" }}'


def test_an_error_shows_the_line_and_points_at_the_place():
    text = "listen 80;\n  name {{ uppercase }};\n"
    assert fault(text).explain(text, "web.conf") == (
        "web.conf:2:11: there is no function uppercase\n    name {{ uppercase }};\n            ^"
    )


def test_a_template_is_checked_without_data():
    assert read('{{ with nomadVar "a" }}{{ .b }}{{ end }}', Options())
    with pytest.raises(TemplateFault, match="nosuch"):
        read("{{ nosuch }}", Options())


def test_all_that_is_missing_is_named_at_once():
    with pytest.raises(Waits) as caught:
        made('{{ key "a" }}{{ with nomadVar "b@other" }}{{ .c }}{{ end }}{{ key "d" }}', keys={"d": "1"})
    assert caught.value.names == ("kv.block(a)", "nomad.var.block(b@other.global)")


@pytest.mark.parametrize(
    "text",
    [
        "{{ range 9223372036854775807 }}{{ end }}",
        pytest.param(
            '{{ define "a" }}{{ if lt . 50 }}{{ template "a" (add . 1) }}{{ template "a" (add . 1) }}{{ end }}'
            '{{ end }}{{ template "a" 1 }}',
            marks=pytest.mark.long,
        ),
        '{{ sprig_repeat 2000000000 "abcdefgh" }}',
        '{{ $a := "0123456789" }}{{ range loop 60 }}{{ $a = print $a $a }}{{ end }}',
        "{{ range loop 100000 }}" + "0123456789" * 100 + "{{ end }}",
        '{{ indent 2000000000 "a" }}',
        '{{ printf "%2000000000d" 1 }}',
        "{{ sprig_until 2000000000 }}",
        "{{ parseYAML `" + _BILLION + "` }}",
        _DOUBLED + "{{ $a }}",
        _DOUBLED + "{{ toJSON $a }}",
        "{{ $a := sprig_list 1 }}{{ range loop 40 }}{{ $a = sprig_concat $a $a }}{{ end }}",
        _LARGE + "{{ range loop 100000 }}{{ $x := sha256Hex $a }}{{ end }}",
        _LARGE + "{{ range $i := loop 100000 }}{{ scratch.Set (print $i) (print $a $i) }}{{ end }}",
        _LARGE + '{{ sprig_repeat 10000 "a " | sprig_wrapWith 1 $a }}',
        "{{ $a := sprig_until 100000 }}{{ range loop 100000 }}{{ range $a }}{{ break }}{{ end }}{{ end }}",
        '{{ printf (sprig_repeat 10000 "%900000[1]s") "a" }}',
        '{{ printf "%900000v" (sprig_until 10000) }}',
        '{{ sprig_repeat 1000000 "- a\\n" | parseYAML }}',
    ],
)
@pytest.mark.sampled
def test_what_would_never_end_or_fill_the_memory_is_refused(text):
    assert fault(text).kind in ("too-large", "function", "depth")


def test_a_list_of_thousands_may_be_read_by_its_index():
    text = (
        "{{ $a := sprig_until 5000 }}{{ range $a }}{{ if lt . (len $a) }}{{ index $a . }} {{ end }}{{ end }}"
    )
    assert made(text).split() == list(map(str, range(5000)))


def test_deep_nesting_is_refused():
    assert fault("{{" + "(" * 5000 + "1" + ")" * 5000 + "}}").kind == "depth"
    assert fault("{{ if 1 }}" * 3000 + "{{ end }}" * 3000).kind == "depth"


_WORDS = st.sampled_from(
    [
        *sorted(NAMES),
        "if",
        "else",
        "end",
        "range",
        "with",
        "define",
        "template",
        "block",
        "break",
        "nil",
        "true",
    ]
    + [
        '"a"',
        '"1"',
        "`b`",
        "1",
        "2.5",
        "-3",
        "'c'",
        ".",
        ".x",
        "$",
        "$v",
        "$v :=",
        "$i, $v :=",
        "(",
        ")",
        "|",
    ]
    + ['"{}"', '"[1]"', "sprig_list", "sprig_dict", "2i", "nil", '"%d"', '""']
)
_ACTION = st.lists(_WORDS, max_size=6).map(lambda words: "{{ " + " ".join(words) + " }}")
_TEXTS = st.lists(_ACTION | st.text(max_size=5), max_size=8).map("".join)


@given(_TEXTS)
def test_any_text_is_rendered_or_refused(text):
    try:
        made(text).encode("utf-8", "surrogatepass")
    except TemplateFault as found:
        assert found.explain(text, "x") and 0 <= found.at <= len(text)
    except Waits as waits:
        assert waits.names


@given(st.text(st.sampled_from("aA1_=\"'\\# \n$xu0")))
def test_any_text_is_a_file_of_variables_or_refused(text):
    try:
        assert all(envfile.parse(text))
    except TemplateFault as found:
        assert found.kind == "env-file" and 0 <= found.at <= len(text)

"""Functions of templates that no case of the list uses, each with what sprig and Go make of it."""

import pytest

from daemon.template.render import Options, read, render
from tests.support.template_sources import Data


# ruff: noqa: E501
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('{{ sprig_snakecase "FirstName" }} {{ sprig_kebabcase "FirstName" }} {{ sprig_initials "Ada L" }}', "first_name first-name AL"),
        ('{{ sprig_camelcase "http_server" }} {{ sprig_swapcase "aB" }}', "HttpServer Ab"),
        ('{{ sprig_wrap 5 "aaa bbb ccc" }}', "aaa\nbbb\nccc"),
        ('{{ sprig_regexFind "[a-z][1-9]" "abcd1234" }} {{ sprig_regexFindAll "[2,4]" "1234" -1 }}', "d1 [2 4]"),
        ('{{ sprig_regexReplaceAll "a(x*)b" "-ab-axxb-" "${1}W" }}', "-W-xxW-"),
        ('{{ sprig_regexReplaceAllLiteral "a(x*)b" "-ab-" "${1}" }}', "-${1}-"),
        ('{{ sprig_regexSplit "z+" "pizza" -1 }} {{ sprig_regexQuoteMeta "1.2" }}', "[pi a] 1\\.2"),
        ('{{ regexReplaceAll "a*" "-" "baaac" }}', "-b-c-"),
        ("{{ sprig_round 123.5555 3 }} {{ sprig_ceil 1.1 }} {{ sprig_floor 1.9 }}", "123.556 2 1"),
        ("{{ sprig_chunk 2 (sprig_list 1 2 3) }} {{ sprig_concat (sprig_list 1) (sprig_list 2) }}", "[[1 2] [3]] [1 2]"),
        ('{{ sprig_compact (sprig_list 1 "" 0 "a") }} {{ sprig_prepend (sprig_list 1) 0 }}', "[1 a] [0 1]"),
        ("{{ sprig_seq 2 -1 }}|{{ sprig_seq 0 2 4 }}|{{ sprig_slice (sprig_list 1 2 3) 1 2 }}", "2 1 0 -1|0 2 4|[2]"),
        ('{{ sprig_b32enc "a" }} {{ sprig_b32dec "ME======" }} {{ sprig_adler32sum "a" }}', "ME====== a 6422626"),
        ('{{ sprig_semverCompare "~1.2.3" "1.2.9" }} {{ sprig_semverCompare "~1.2.3" "1.3.0" }}', "true false"),
        ('{{ sprig_semverCompare ">=1.2, <2 || 3.x" "3.7.1" }} {{ sprig_semverCompare "1.2 - 1.4" "1.4.0" }}', "true true"),
        ('{{ sprig_semverCompare ">1" "1.5.0" }} {{ sprig_semverCompare "^0.2.3" "0.3.0" }}', "false false"),
        ('{{ sprig_semverCompare ">=1.0.0" "1.1.0-beta" }} {{ sprig_semverCompare ">=1.1.0-alpha" "1.1.0-beta" }}', "false true"),
        ('{{ timestamp }} {{ timestamp "unix" }} {{ timestamp "3:04:05 pm" }}', "2026-03-04T17:06:07Z 1772643967 5:06:07 pm"),
        ('{{ sockaddr "GetPrivateIP" }} {{ sockaddr "GetInterfaceIP \\"eth0\\"" }}', "10.0.0.5 10.0.0.5"),
        ('{{ sockaddr "GetAllInterfaces | exclude \\"type\\" \\"IPv6\\" | join \\"address\\" \\",\\"" }}', "127.0.0.1,10.0.0.5"),
        ("{{ html \"<a b='c'>\" }}", "&lt;a b=&#39;c&#39;&gt;"),
        ('{{ printf "%08.3f|%+d|%x|%o|%b|%#x" -3.14159 5 "é" 8 5 255 }}', "-003.142|+5|c3a9|10|101|0xff"),
        ('{{ printf "%v %s" (sprig_dict "b" 1 "a" (sprig_list nil)) (sprig_list "x" 1) }}', "map[a:[<nil>] b:1] [x %!s(int=1)]"),
        ("{{ 9223372036854775807 | add 1 }}", "-9223372036854775808"),
        ('{{ toYAML (sprig_dict "a" "x\\ny" "b" "yes" "c" "it: is" "d" "1e3") }}', 'a: |-\n  x\n  y\nb: "yes"\nc: \'it: is\'\nd: "1e3"'),
        ('{{ toTOML (parseJSON "{\\"a\\":{\\"b\\":{\\"c d\\":[1.5,2]}}}") }}', '[a]\n\n  [a.b]\n    "c d" = [1.5, 2.0]'),
        ('{{ range $k, $v := byMeta "a" (service "none") }}{{ end }}{{ "\\u00e9\\x41\\101" }}', "éAA"),
    ],
)  # fmt: skip
def test_a_function_gives_what_people_know(text, expected):
    assert render(read(text, Options()), Data(), Options()) == expected

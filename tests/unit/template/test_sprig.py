"""Arithmetic, dates, random values, certificates and debugging output; look-ups of empty names; env files."""

import ipaddress
import re
import uuid
from datetime import timedelta

import bcrypt
import pytest
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store

from daemon.template import envfile
from daemon.template.faults import TemplateFault
from tests.support.template_sources import NOW, fault, made


# ruff: noqa: E501
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('{{ sprig_addf 0.1 0.2 }} {{ sprig_mulf 0.75 512 }} {{ sprig_divf 2 3 7 }} {{ sprig_subf 7.5 2 "3" }}', "0.3 384 0.0952380952380952 2.5"),
        ('{{ sprig_add1f 1.1 }} {{ sprig_maxf 1 2.5 }} {{ sprig_minf 1.5 2 }} {{ sprig_toDecimal "0777" }}', "2.1 2.5 1.5 511"),
        ('{{ sprig_duration "95" }} {{ sprig_duration 3600 }} {{ sprig_durationRound "2400h5s" }} {{ sprig_durationRound "1h" }}', "1m35s 1h0m0s 3mo 60m"),
        ('{{ sprig_now | sprig_dateModify "-1.5h" | sprig_date "Jan 2 15:04" }} {{ sprig_htmlDate 86400 }}', "Mar 4 15:36 1970-01-02"),
        ('{{ sprig_dateInZone "15:04 MST" sprig_now "Europe/Berlin" }} {{ sprig_unixEpoch sprig_now }}', "18:06 CET 1772643967"),
        ('{{ sprig_now | sprig_dateModify "-90s" | sprig_ago }} {{ sprig_toJson sprig_now.UTC }}', '1m30s "2026-03-04T17:06:07Z"'),
        ('{{ sprig_env "A" }} {{ sprig_expandenv "$A ${A}b $NONE 5$" }}', "x x xb  5$"),
        ("{{ sprig_mustToJson (sprig_mustWithout (sprig_list 1 2 3) 2) }}", "[1,3]"),
        ('{{ sprig_uniq (sprig_list 1 1.0 "1" 1 (sprig_list 1) (sprig_list 1) nil nil true) }}', "[1 1 1 [1] <nil> true]"),
        ('{{ sprig_abbrevboth 5 10 "1234 5678 9123" }} {{ sprig_abbrevboth 12 10 "1234 5678 9123" }}', "...5678... ...78 9123"),
        ('{{ sprig_snakecase "HTTPServer2x Bld4Floor3rd a.b ÄpfelÖl" }} {{ sprig_camelcase "FOO_BAR" }}', "http_server_2x_bld4_floor_3rd_a.b_äpfel_öl FooBar"),
        ('{{ range split " " "long maximum basic" }}{{ sprig_derivePassword 1 . "password" "user" "example.com" }} {{ end }}', "ZedaFaxcZaso9* pf4zS1LjCg&LjhsZ7T2~ pIS54PLs "),
        ('{{ sprig_decryptAES "secretkey" "30tEfhuJSVRhpG97XCuWgz2okj7L8vQ1s6V9zVUPeDQ=" }} {{ sprig_encryptAES "k" "é" | sprig_decryptAES "k" }}', "plaintext é"),
        ('{{ spew_sdump (sprig_dict "a" (sprig_list 1 nil)) }}', '(map[string]interface {}) (len=1) {\n (string) (len=1) "a": ([]interface {}) (len=2 cap=2) {\n  (int) 1,\n  (interface {}) <nil>\n }\n}\n'),
        ('{{ spew_sprintf "%v %#v" 1 (sprig_list 1 (split "," "a")) }}{{ spew_dump 1 }}', "1 ([]interface {})[(int)1 ([]string)[a]]"),
        ('{{ printf "%+v %+v %+d" 1 (sprig_list 1.5) 1 }} {{ printf "%+v" (nomadVar "v").Tuples }}', "1 [1.5] +1 [{K:hosts V:a,b} {K:port V:80}]"),
        ('{{ range parseYAML "[22:22, 0o7, 08, 010, 1_000, 1.5e3, =]" }}{{ printf "%T:%v " . . }}{{ end }}', "string:22:22 int:7 float64:8 int:8 int:1000 float64:1500 string:= "),
        ('{{ toYAML (sprig_list "1:30" "0o7") }}', '- "1:30"\n- "0o7"'),
        ('{{ with nomadVar "v" }}{{ .hosts | split "," | len }} {{ eq .port "80" }} {{ sprig_add .port 1 }}{{ end }}', "2 true 81"),
    ],
)  # fmt: skip
def test_a_function_gives_what_it_gives_in_go(text, expected):
    assert made(text, env={"A": "x"}, vars={"v": {"hosts": "a,b", "port": "80"}}) == expected


def test_a_look_up_of_an_empty_name_is_empty_and_waits_for_nothing():
    calls = {
        "file": "", "key": "", "keyExists": "false", "ls": "[]", "safeLs": "[]", "tree": "[]", "safeTree": "[]",
        "secret": "<no value>", "secrets": "[]", "service": "[]", "nomadService": "[]", "nomadVarExists": "false",
    }  # fmt: skip
    found = {name: made(f'{{{{ {name} (env "NONE") }}}}', keys={"a": "1"}, vars={"": {}}) for name in calls}
    assert found == calls
    assert made('{{ keyOrDefault "" "d" }}{{ with nomadVar "" }}x{{ end }}') == "d"


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("{{ mulf 1 2 }}", "did you mean sprig_mulf?"),
        ("{{ sprig_divf 1 0 }}", "divided by 0"),
        ('{{ sprig_dateInZone "15" 0 "Mars/Base" }}', "no time zone 'Mars/Base'"),
        ('{{ sprig_mustDateModify "1d" sprig_now }}', "not a duration"),
        ('{{ sprig_genSignedCert "a" nil nil 1 "ca" }}', "must come from sprig_genCA"),
        ('{{ sprig_genCAWithKey "a" 1 "key" }}', "in PEM"),
        ("{{ sprig_randAlpha 1000000000 }}", "at most 65,536"),
        ('{{ range loop 20 }}{{ sprig_genPrivateKey "ed25519" }}{{ end }}', "too much"),
        ('{{ sprig_repeat 200000 "- a\\n" | parseYAML }}', "too much"),
        ("{{ parseYAML `a0: &a0 {k: 1}\n" + "".join(f"a{at + 1}: &a{at + 1} {{<<: [{f'*a{at},' * 10}]}}\n" for at in range(9)) + "` }}", "more than 200,000"),
    ],
    ids=lambda text: text[:30],
)  # fmt: skip
def test_an_error_says_what_to_do(text, why):
    assert why in fault(text).message


@pytest.mark.timeout(30)
def test_functions_that_compare_lists_take_linear_time():
    text = "{{ $a := sprig_concat (sprig_until 50000) }}{{ len (sprig_uniq $a) }} {{ containsAll $a $a }}"
    assert made(text) == "50000 true"


RANDOM = (
    "{{ sprig_randAlphaNum 16 }} {{ sprig_randAlphaNum 16 }} {{ sprig_randNumeric 9 }} {{ sprig_randBytes 6 }} "
    '{{ sprig_randInt 1000 9999 }} {{ sprig_shuffle "abcdefghij" }} {{ sprig_uuidv4 }}'
)


def test_random_values_depend_on_the_seed_and_not_on_other_calls():
    values = made(RANDOM).split()
    assert made("{{ $x := sprig_randAlphaNum 5 }}{{ $y := sprig_randInt 0 9 }}" + RANDOM).split() == values
    assert len({*values, *made(RANDOM, seed=b"other").split()}) == 2 * len(values)
    assert re.fullmatch(r"(\w{16} ){2}\d{9} \S{8} \d{4}", " ".join(values[:5]))
    assert sorted(values[5]) == list("abcdefghij") and uuid.UUID(values[6]).version == 4


def test_a_password_hash_is_valid_and_repeats():
    text = '{{ sprig_htpasswd "admin" "wörd" }}'
    user, _, hashed = made(text).partition(":")
    assert user == "admin" and bcrypt.checkpw("wörd".encode(), hashed.encode())
    assert made(text) == f"admin:{hashed}" != made(text, seed=b"other")


@pytest.mark.parametrize(
    "ca", ['sprig_genCA "ca" 9', 'sprig_genCAWithKey "ca" 9 (sprig_genPrivateKey "ecdsa")']
)
def test_a_certificate_verifies_against_its_ca_and_repeats(ca):
    text = (
        f"{{{{ $ca := {ca} }}}}{{{{ $ca = sprig_buildCustomCert (sprig_b64enc $ca.Cert) (sprig_b64enc $ca.Key) }}}}"
        '{{ $ca.Cert }}{{ (sprig_genSignedCert "db" (sprig_list "10.0.0.5") (sprig_list "db.test") 3 $ca).Cert }}'
    )
    root, leaf = x509.load_pem_x509_certificates((pem := made(text)).encode())
    policy = PolicyBuilder().store(Store([root])).time(NOW)
    for name in (x509.DNSName("db.test"), x509.IPAddress(ipaddress.ip_address("10.0.0.5"))):
        assert policy.build_server_verifier(name).verify(leaf, []) == [leaf, root]
    assert leaf.not_valid_after_utc == NOW + timedelta(days=3) and made(text) == pem


@pytest.mark.parametrize(
    ("line", "value"),
    [
        ('A="a " # c', "a "),
        ('A=a # "x"', "a"),
        ("A= a 'b ' c  # x", "a b  c"),
        ('A="\\ud83d\\ude00\\u00e9"', "😀é"),
    ],
)
def test_a_value_of_an_env_file_is_as_it_was_quoted(line, value):
    assert envfile.parse(line) == {"A": value}


@pytest.mark.parametrize("line", ['NAME="\\u0000"', 'NAME="\\ud83d"', 'NAME="\\ude00\\ud83d"'])
def test_a_value_that_no_environment_can_hold_is_refused_by_its_name(line):
    with pytest.raises(TemplateFault, match="the value of NAME"):
        envfile.parse(line)

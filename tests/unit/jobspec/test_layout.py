"""`encamp fmt` changes only the white space between tokens."""

import random
import re

import pytest

from daemon.jobspec.hcl.layout import laid_out
from daemon.jobspec.parse import parse_job
from daemon.model.errors import InvalidInput
from tests.support.casekit import case_files

FILES = [path for path in case_files("good") if path.suffix != ".json"]
UNTIDY = """job "a" {
type="batch"\t
      priority =   1 # } a = b
 meta = merge({
 k = "${join("}", ["a"])}  =  "
 }, {
 longer = 1
    })
 data = <<EOF
 a=  {
 EOF
    x    = 1
}


"""
TIDY = """job "a" {
  type     = "batch"
  priority = 1 # } a = b
  meta = merge({
    k = "${join("}", ["a"])}  =  "
  }, {
    longer = 1
  })
  data = <<EOF
 a=  {
 EOF
  x    = 1
}
"""


def test_levels_are_indented_and_equals_signs_aligned():
    assert laid_out(UNTIDY) == TIDY
    assert laid_out(UNTIDY.replace("\n", "\r\n")) == TIDY.replace("\n", "\r\n")


def test_a_job_stays_the_same():
    for path in FILES:
        text = path.read_bytes().decode()
        if (tidy := laid_out(text)) != text:
            assert parse_job(tidy, filename=str(path)).job == parse_job(text, filename=str(path)).job, path
            assert laid_out(tidy) == tidy, path


@pytest.mark.parametrize("count", [200, pytest.param(50_000, marks=pytest.mark.long)])
def test_a_damaged_file_is_refused_or_keeps_its_tokens(count):
    chance, texts = random.Random(count), [UNTIDY, *(path.read_text()[:600] for path in FILES)]
    for _ in range(count):
        text = chance.choice(texts)
        at = chance.randrange(len(text))
        text = (
            text[:at] + chance.choice(['"', "{", "}", "${", "<<EOF\n", "/*", "=", "\n", ""]) + text[at + 1 :]
        )
        try:
            tidy = laid_out(text)
        except InvalidInput:
            continue
        assert re.sub(r"\s", "", tidy) == re.sub(r"\s", "", text)

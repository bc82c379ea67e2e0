"""What is known to be wrong with an artifact when its job is submitted. All messages are in cases/bad/artifacts.*"""

import pytest

from daemon.jobspec.artifact_source import SourceError, read_source
from daemon.jobspec.validate import validate_job
from daemon.model.artifact import Artifact
from tests.support.nodekit import make_job, make_task

MD5 = "d41d8cd98f00b204e9800998ecf8427e"


def problems(source="https://files.example/x", **facts):
    job = make_job(make_task(artifacts=(Artifact(source=source, **facts),)))
    return " ".join(map(str, validate_job(job)))


def test_a_checksum_without_a_known_type_or_of_another_length_is_refused_at_submission():
    for text, why in (
        (MD5, "must begin with its type"),
        (f"md4:{MD5}", "no checksum type"),
        ("md5:12", "has 32"),
    ):
        assert why in problems(options={"checksum": text})
    for text in (f"md5:{MD5}", "file:https://files.example/SUMS", "${NOMAD_META_sum}"):
        assert "checksum" not in problems(options={"checksum": text})
    assert "checksum" not in problems(f"https://files.example/x?checksum={MD5}")


def test_a_repository_has_no_checksum():
    assert "a git source cannot have a checksum" in problems(
        "git::https://files.example/x", options={"checksum": f"md5:{MD5}"}
    )


def test_a_local_path_is_refused_at_submission():
    for source in ("/srv/x", "file:///srv/x", ".x"):
        assert "files of the node cannot be artifacts" in problems(source)


def test_a_destination_outside_the_allocation_is_refused_at_submission():
    assert "points outside" in problems(destination="../../../x")
    for path in ("/opt/x", "../alloc/data", "${NOMAD_ALLOC_DIR}/z", "local/new", ".", "/"):
        assert "destination" not in problems(destination=path)


@pytest.mark.parametrize(
    ("text", "url", "inner", "ref"),
    [
        ("github.com/user/repo", "https://github.com/user/repo.git", "", ""),
        ("github.com/user/repo.git//a/b?ref=v1", "https://github.com/user/repo.git", "a/b", "v1"),
        ("github.com/user/repo/a?ref=v1", "https://github.com/user/repo.git", "a", "v1"),
        ("git::github.com/user/repo", "https://github.com/user/repo.git", "", ""),
        ("git@git.example:user/repo.git//a", "ssh://git@git.example/user/repo.git", "a", ""),
        ("git@git.example:/srv/repo.git//./a/", "ssh://git@git.example/srv/repo.git", "a", ""),
        ("git::https://git.example/repo//.", "https://git.example/repo", "", ""),
        ("git::git@git.example:repo", "ssh://git@git.example/repo", "", ""),
        ("git::ssh://git@git.example:22/repo?ref=x&z=1", "ssh://git@git.example:22/repo?z=1", "", "x"),
    ],
)
def test_short_forms_of_repositories_are_understood(text, url, inner, ref):
    found = read_source(text, {})
    assert found.is_git and (found.url, found.inner, found.ref) == (url, inner, ref)
    assert found.name == "repo"


@pytest.mark.parametrize(
    "text", ["https://", "https://a b/c", "https://a:x/", "//a", "git::", "https://a/b//../c"]
)
def test_what_is_no_url_is_refused(text):
    with pytest.raises(SourceError):
        read_source(text, {})


@pytest.mark.parametrize(
    ("text", "url"),
    [
        (
            "s3::https://minio.example/b/x?X-Amz-Signature=a%2F",
            "https://minio.example/b/x?X-Amz-Signature=a%2F",
        ),
        ("s3://b.s3-eu-west-1.amazonaws.com/x", "https://b.s3-eu-west-1.amazonaws.com/x"),
        ("b.s3.amazonaws.com/x", "https://b.s3.amazonaws.com/x"),
        ("gcs::https://www.googleapis.com/storage/v1/b/x", "https://storage.googleapis.com/b/x"),
        (
            "https://www.googleapis.com/storage/v1/b/shop/o/a%2Fb?alt=media",
            "https://www.googleapis.com/storage/v1/b/shop/o/a%2Fb?alt=media",
        ),
        ("gs://b/x", "https://storage.googleapis.com/b/x"),
    ],
)
def test_objects_in_buckets_are_plain_downloads(text, url):
    assert read_source(text, {})[:2] == (False, url)


@pytest.mark.parametrize(
    ("text", "options", "url", "doubt"),
    [
        ("https://a/x?b=%2f", {"token": "c d"}, "https://a/x?b=%2f&token=c+d", "sent in the query"),
        ("s3::https://a/b/x", {"region": "eu", "version": "7"}, "https://a/b/x?versionId=7", "no effect"),
        ("https://a/x.zip", {"archive": "true"}, "https://a/x.zip", "not unpacked"),
        ("https://a/my file", {}, "https://a/my%20file", ""),
        ("git::https://a/x.git//", {"archive": "false"}, "https://a/x.git", ""),
    ],
)
def test_sources_that_work_in_nomad_are_accepted_with_a_warning_if_they_look_odd(text, options, url, doubt):
    found = read_source(text, options)
    assert (found.url, found.archive, bool(found.warnings)) == (url, "", bool(doubt))
    assert doubt in problems(text, options=options)


@pytest.mark.parametrize(
    ("source", "facts", "why"),
    [
        ("https://a/x%2F..", {}, "is not a valid file name"),
        ("https://a/%2e", {}, "is not a valid file name"),
        ("https://a/x%00", {}, "is not a valid file name"),
        ("s3://shop/app.tgz", {}, "https://shop.s3.REGION.amazonaws.com/app.tgz"),
        ("https://a/x.tgz", {"options": {"external_links": "yes"}}, "true or false"),
        ("https://a/x.tgz?external_links=true", {"destination": "app"}, "needs a destination in local"),
    ],
)
def test_a_source_that_cannot_work_is_refused_with_advice(source, facts, why):
    assert why in problems(source, **facts)


def test_a_typo_in_the_name_of_the_checksum_is_refused():
    with pytest.raises(SourceError, match='did you mean "checksum"'):
        read_source("https://a/x", {"cheksum": f"md5:{MD5}"})

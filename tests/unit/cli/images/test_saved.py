"""Archives of images: the forms that engines write, and damaged ones."""

import gzip
import hashlib
import io
import json
import tarfile

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.cli.images.saved import BadArchive, read_archive
from plugins.docker_driver.content import inspected_facts
from tests.support.banks import examples

LAYERS = [b"first layer" * 50, b"second"]


def digest(data):
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def config(arch="amd64", os="linux", **settings):
    rootfs = {"diff_ids": [digest(layer) for layer in LAYERS]}
    return json.dumps({"architecture": arch, "os": os, "rootfs": rootfs, "config": settings}).encode()


def tar(files):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return buffer.getvalue()


def classic(data=None):
    entry = {"Config": "c.json", "RepoTags": ["postgres:16"], "Layers": ["0/layer.tar", "1/layer.tar"]}
    layers = {f"{number}/layer.tar": layer for number, layer in enumerate(LAYERS)}
    return {"c.json": data or config(), **layers, "manifest.json": json.dumps([entry]).encode()}


def layout(*configs):
    files = {}

    def add(data):
        data = data if isinstance(data, bytes) else json.dumps(data).encode()
        files["blobs/" + digest(data).replace(":", "/")] = data
        return {"digest": digest(data)}

    layers = [add(gzip.compress(layer, mtime=0)) for layer in LAYERS]
    manifests = [add({"config": add(data), "layers": layers}) for data in configs]
    not_pulled = {"digest": digest(b"another platform")}
    index = add({"manifests": [*manifests, not_pulled]})
    return files | {"index.json": json.dumps({"manifests": [index]}).encode()}


def read(data):
    """(architecture, sizes of the layers) of each image."""
    with read_archive(io.BytesIO(data)) as images:
        return [
            (image.facts.arch, [image.measure_layer(layer).size for layer, _ in image.layers])
            for image in images
        ]


def test_both_forms_are_read_also_when_they_are_compressed():
    for files in (classic(), layout(config())):
        assert read(tar(files)) == read(gzip.compress(tar(files))) == [("amd64", [550, 6])]
    several = layout(config(), config("arm64"), config("unknown", "unknown"))
    assert [arch for arch, _ in read(tar(several))] == ["amd64", "arm64"]


def test_an_archive_and_an_engine_agree_on_the_content_whatever_the_time_of_the_build():
    def content(**settings):
        with read_archive(io.BytesIO(tar(classic(config(**settings))))) as (image,):
            return image.facts.content

    settings = {
        "Cmd": ["sh"],
        "User": "",
        "Labels": None,
        "Image": "sha256:1",
        "Healthcheck": {"Test": ["NONE"]},
    }
    described = {"Architecture": "amd64", "Created": "today", "Config": settings}
    described["RootFS"] = {"Layers": [digest(layer) for layer in LAYERS]}
    same = content(Cmd=["sh"], Healthcheck={"Test": ["NONE"], "Retries": 0})
    assert inspected_facts(described).content == same != content(Cmd=["sh"])


@pytest.mark.parametrize(
    ("damage", "why"),
    [
        ({"1/layer.tar": b"other"}, "has another digest"),
        ({"1/layer.tar": None}, "lacks the layer"),
        ({"1/layer.tar": gzip.compress(LAYERS[1])[:-3]}, "truncated"),
        ({"manifest.json": None}, "lacks 'manifest.json'"),
        ({"c.json": b"[" * 100_000}, "damaged"),
        ({"c.json": b" " * (5 << 20)}, "more than 4 MiB"),
        ({"c.json": config(Volumes=3)}, "damaged"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_damage_is_named_with_its_remedy(damage, why):
    files = {name: data for name, data in (classic() | damage).items() if data is not None}
    with pytest.raises(BadArchive, match=f"{why}.*save the image again"):
        read(tar(files))


@settings(max_examples=examples(200, 20_000), deadline=None)
@given(st.data())
def test_any_change_is_refused_or_leaves_the_layers_whole(data):
    files = data.draw(st.sampled_from([classic(), layout(config())]))

    def changed(original):
        at = data.draw(st.integers(0, len(original)))
        return (
            original[:at] + data.draw(st.binary(max_size=4)) + original[at + data.draw(st.integers(0, 600)) :]
        )

    name = data.draw(st.sampled_from([None, *files]))
    archive = changed(tar(files)) if name is None else tar(files | {name: changed(files[name])})
    try:
        images = read(archive)
    except BadArchive:
        return
    assert all(sizes == [550, 6] for _, sizes in images)

"""Key files as text, and what is derived from the cluster key."""

import random
import secrets
from pathlib import Path

import pytest

from daemon.model.errors import InvalidInput
from daemon.rpc.cluster_key import derive
from daemon.rpc.keys import Keys, Kind, join_proof, key_text, parse_keys, read_keys, write_private

KEY = bytes(range(32))


def test_a_key_is_read_as_it_was_written() -> None:
    for kind in Kind:
        assert getattr(parse_keys(key_text(kind, KEY), "x"), kind.value) == (KEY,)


def test_the_first_is_in_use_and_comments_are_for_people() -> None:
    other = secrets.token_bytes(32)
    text = f"# of May\n{key_text(Kind.JOIN, KEY)}  # old\n\n{key_text(Kind.JOIN, other)} {key_text(Kind.JOIN, KEY)}"
    assert parse_keys(text, "x") == Keys(join=(KEY, other))


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("", "holds no key"),
        ("# nothing", "holds no key"),
        ("ssh-rsa AAAA", "line 1: this is not an encamp key"),
        ("\nencamp-master-AAAA", "line 2: this is not an encamp key"),
        (key_text(Kind.CLUSTER, KEY)[:-1], "the cluster key is damaged"),
        (key_text(Kind.CLUSTER, KEY) + "AAAA", "the cluster key is damaged"),
        ("encamp-join-", "the join key is damaged"),
        ("encamp-join-\N{SNOWMAN}" + "A" * 42, "the join key is damaged"),
    ],
)
def test_what_is_no_key_is_named_and_never_shown(text: str, words: str) -> None:
    with pytest.raises(InvalidInput, match=words) as caught:
        parse_keys(text, "node.key")
    assert "AAAA" not in str(caught.value) and key_text(Kind.CLUSTER, KEY)[20:40] not in str(caught.value)


def test_damaged_text_is_refused_by_one_error() -> None:
    dice = random.Random(3)
    good = "\n".join(key_text(kind, KEY) for kind in Kind)
    for _ in range(3_000):
        text = list(good)
        for _ in range(dice.randrange(1, 5)):
            text[dice.randrange(len(text))] = chr(
                dice.choice((0, 10, 32, 45, 95, 233, 0x1F600, dice.randrange(128)))
            )
        try:
            parse_keys("".join(text), "x")
        except InvalidInput:
            continue


@pytest.mark.parametrize(
    ("mode", "good"), [(0o600, True), (0o400, True), (0o640, True), (0o660, False), (0o644, False)]
)
def test_a_secret_that_others_can_read_is_refused(mode: int, good: bool, tmp_path: Path) -> None:
    path = tmp_path / "cluster.key"
    write_private(path, key_text(Kind.CLUSTER, KEY))
    assert path.stat().st_mode & 0o777 == 0o600
    path.chmod(mode)
    if good:
        assert read_keys(path).cluster == (KEY,)
        return
    with pytest.raises(InvalidInput, match="chmod 600"):
        read_keys(path)


def test_a_key_file_is_never_written_over(tmp_path: Path) -> None:
    path = tmp_path / "a.key"
    write_private(path, "first")
    with pytest.raises(FileExistsError):
        write_private(path, "second")
    (tmp_path / "link.key").symlink_to(tmp_path / "elsewhere")
    with pytest.raises(OSError):
        write_private(tmp_path / "link.key", "third")
    assert path.read_text() == "first"


def test_a_key_for_a_path_is_not_shown() -> None:
    with pytest.raises(InvalidInput) as caught:
        read_keys(Path(key_text(Kind.OPERATOR, KEY)))
    assert key_text(Kind.OPERATOR, KEY)[20:] not in str(caught.value)


def test_what_follows_from_the_cluster_key_stays_the_same_and_apart() -> None:
    """Files that were given out must still fit after an upgrade: these bytes never change."""
    made = derive((KEY,))
    secret = [
        made.credentials.secret,
        made.gossip[0],
        made.joins[0],
        *made.operators.values(),
        made.wrapping[0],
    ]
    assert len({KEY, *secret}) == 6
    assert [each.hex()[:16] for each in secret] == [
        "71460edec1c06995", "711b787c63df5c7f", "97601bacbbbf8033", "6e7e914fafa5bffd",
        "ffd888304205736c",
    ]  # fmt: skip
    for text in map(repr, (made, made.credentials, parse_keys(key_text(Kind.CLUSTER, KEY), "x"))):
        assert not any(each.hex()[:16] in text or repr(each)[2:10] in text for each in secret)


def test_a_proof_is_of_one_key_and_one_node() -> None:
    proofs = {join_proof(join, key, node) for join in (KEY, KEY[::-1]) for key in "ab" for node in "cd"}
    assert len(proofs) == 8

"""Which keys a route's own certificate can have."""

import shutil
import subprocess
from contextlib import nullcontext

import pytest

from daemon.model.errors import InvalidInput
from daemon.server.controllers.ingress.pem import checked

CURVE = "ec -pkeyopt ec_paramgen_curve:"
USABLE = ["rsa:2048", "ed25519", f"{CURVE}P-384"]
UNUSABLE = ["rsa:512", "rsa-pss", "ed448", f"{CURVE}P-224", f"{CURVE}P-256 -pkeyopt ec_param_enc:explicit"]


@pytest.mark.skipif(not shutil.which("openssl"), reason="needs openssl")
@pytest.mark.parametrize("kind", USABLE + UNUSABLE)
def test_a_key_with_which_no_handshake_works_is_refused(tmp_path, kind):
    words = f"openssl req -x509 -newkey {kind} -nodes -keyout k -out c -subj /CN=x -addext subjectAltName=DNS:a.test"
    if subprocess.run(words.split(), cwd=tmp_path, capture_output=True, check=False).returncode:
        pytest.skip("this openssl cannot make such a key")
    with nullcontext() if kind in USABLE else pytest.raises(InvalidInput):
        assert checked((tmp_path / "c").read_text(), (tmp_path / "k").read_text()).covers("a.test")

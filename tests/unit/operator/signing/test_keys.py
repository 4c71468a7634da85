"""Reading keys, and the DSSE encoding compared with that of securesystemslib."""

import json

import pytest
from cryptography.hazmat.primitives import serialization as formats
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from securesystemslib.dsse import Envelope as TheirEnvelope
from securesystemslib.signer import CryptoSigner, SSlibKey
from sluice_core.signing.envelope import Signer
from sluice_core.signing.keys import PrivateKey, SigningError
from sluice_core.signing.stage import parse_statement
from support.messages import raises
from support.signing import NOW, attest_stage

KEY = PrivateKey.generate()
DIGEST = f"sha256:{'a' * 64}"


def to_pem(native, password=b""):
    cipher = formats.BestAvailableEncryption(password) if password else formats.NoEncryption()
    return native.private_bytes(formats.Encoding.PEM, formats.PrivateFormat.PKCS8, cipher).decode()


@pytest.mark.parametrize(
    ("text", "code"),
    [
        pytest.param("", "InvalidPrivateKey", id="empty"),
        pytest.param(KEY.public.pem, "InvalidPrivateKey", id="public"),
        pytest.param(to_pem(KEY.native, b"secret"), "EncryptedKey", id="encrypted"),
        pytest.param(to_pem(ed25519.Ed25519PrivateKey.generate()), "UnsupportedKey", id="ed25519"),
        pytest.param(to_pem(ec.generate_private_key(ec.SECP256K1())), "UnsupportedKey", id="k1"),
    ],
)
def test_an_unusable_key_is_refused_without_showing_it(text, code):
    with raises(SigningError, code, "ci.key"):
        PrivateKey.parse(text, "ci.key")


def test_a_lost_key_names_the_remedy(tmp_path):
    with raises(SigningError, "KeyNotFound", "sluice key create"):
        PrivateKey.read(tmp_path / "ci.key")


@pytest.mark.parametrize("curve", [ec.SECP256R1, ec.SECP384R1, ec.SECP521R1])
def test_securesystemslib_verifies_our_envelope(curve):
    key = PrivateKey.parse(to_pem(ec.generate_private_key(curve())), "key")
    theirs = TheirEnvelope.from_dict(json.loads(attest_stage(DIGEST, key).content))
    public = SSlibKey.from_crypto(key.public.native, keyid=key.public.id)
    assert list(theirs.verify([public], 1)) == [key.public.id]


def test_we_verify_the_envelope_of_securesystemslib():
    payload = parse_statement(attest_stage(DIGEST, KEY).content).envelope.payload
    theirs = TheirEnvelope(payload, "application/vnd.in-toto+json", {})
    theirs.sign(CryptoSigner(KEY.native))
    signer = Signer(name="staging", key=KEY.public)
    parsed = parse_statement(json.dumps(theirs.to_dict()))
    assert parsed.find_signer(DIGEST, [signer], NOW) == signer

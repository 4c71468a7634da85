"""Package signatures in the OpenSSF model-signing format: a Sigstore bundle that lists each file.

The list also determines the package's digest, so a signature can be verified without the package.

Source: `model_signing._signing`, version 1.1.1.
"""

import hashlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import datetime

from sluice_core.signing.envelope import Envelope, Signer, Statement, report_malformed
from sluice_core.signing.keys import PrivateKey, SigningError

MEDIA_TYPE = "application/vnd.dev.sigstore.bundle.v0.3+json"
PREDICATE_TYPE = "https://model_signing/signature/v1.0"
MANIFEST = "manifest.json"
UNSIGNED_PATHS = ("model-settings.json", "registered_model_meta")
"""Files that model servers and MLflow write into a package."""
_WHAT = "the package signature"


def compute_digest(files: Mapping[str, str]) -> str:
    """Return a package's digest, given the hexadecimal SHA-256 of each file by path.

    This repeats `sluice_package.digest`, which the operator's image does not contain.
    """
    text = json.dumps(dict(files), sort_keys=True, separators=(",", ":"))
    return f"sha256:{hashlib.sha256(text.encode()).hexdigest()}"


def sign_files(name: str, files: Mapping[str, str], key: PrivateKey) -> str:
    """Return the signature of a package, given the SHA-256 of each file and of its manifest."""
    paths = sorted(files)
    statement = Statement(
        name=name,
        sha256=hashlib.sha256(b"".join(bytes.fromhex(files[path]) for path in paths)).hexdigest(),
        predicate_type=PREDICATE_TYPE,
        predicate={
            "serialization": {
                "method": "files",
                "hash_type": "sha256",
                "allow_symlinks": False,
                "ignore_paths": UNSIGNED_PATHS,
            },
            "resources": [
                {"name": path, "algorithm": "sha256", "digest": files[path]} for path in paths
            ],
        },
    )
    bundle = {
        "mediaType": MEDIA_TYPE,
        "verificationMaterial": {"publicKey": {"hint": key.public.id}, "tlogEntries": []},
        "dsseEnvelope": Envelope.sign(statement, key).to_dict(),
    }
    return json.dumps(bundle, separators=(",", ":"))


def verify_signature(text: str, digest: str, signers: Sequence[Signer], now: datetime) -> Signer:
    """Return the trusted key that signed the package with this digest.

    Raises:
        SigningError: The signature is malformed or for another package, or its key is not trusted.
    """
    return parse_signature(text, digest).find_signer(signers, now, _WHAT)


def parse_signature(text: str, digest: str) -> Envelope:
    """Return the envelope of a signature, without verifying who made it.

    Raises:
        SigningError: The signature is malformed, or lists the files of another package.
    """
    with report_malformed(_WHAT):
        bundle = json.loads(text)
        if bundle["mediaType"] != MEDIA_TYPE:
            raise ValueError(f"the media type is not {MEDIA_TYPE}")
        envelope = Envelope.from_dict(bundle["dsseEnvelope"])
        hint = (bundle["verificationMaterial"].get("publicKey") or {}).get("hint")
        predicate = envelope.read_statement(PREDICATE_TYPE).predicate
        method = predicate["serialization"]["method"], predicate["serialization"]["hash_type"]
        files = {one["name"]: one["digest"] for one in predicate["resources"]}
        signed = compute_digest(
            {path: one for path, one in files.items() if path not in {MANIFEST, *UNSIGNED_PATHS}}
        )
    if method != ("files", "sha256"):
        raise SigningError(
            f"{_WHAT} does not list the SHA-256 of whole files",
            hint="sign with the default settings of model-signing, or with `sluice package sign`",
            code="UnsupportedSignature",
        )
    if signed != digest:
        raise SigningError(
            f"{_WHAT} is for the digest {signed[:19]}, not {digest[:19]}",
            hint="sign this package with `sluice package sign`",
            code="SignedDigestMismatch",
        )
    return replace(envelope, key_id=str(hint or envelope.key_id))

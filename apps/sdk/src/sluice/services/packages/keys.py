"""Creates signing keys, and describes them as entries of a GovernancePolicy."""

import os
import re
import shutil
from dataclasses import dataclass
from pathlib import Path
from textwrap import indent

from pydantic import ValidationError
from sluice_base.processes import run_program
from sluice_core.api.governance import KeyUse, TrustedKey
from sluice_core.signing.keys import SHORT_ID, PrivateKey, PublicKey, SigningError, read_key_file

from sluice.services.messages.notices import warn
from sluice.services.messages.usage import UsageError


@dataclass(frozen=True, slots=True, kw_only=True)
class SigningKey:
    """The public half of a signing key.

    Attributes:
        id: Identifies the key in messages and in the file names of signatures.
        entry: An item for `spec.keys` of a GovernancePolicy.
    """

    id: str
    entry: dict[str, str]

    def to_yaml(self) -> str:
        """Return the entry as a YAML list item."""
        fields = [f"{name}: '{value}'" for name, value in self.entry.items() if name != "publicKey"]
        lines = "\n".join((*fields, "publicKey: |", indent(self.entry["publicKey"].strip(), "  ")))
        return f"- {indent(lines, '  ').lstrip()}"


def create_key(file: Path, name: str = "", stage: str = "") -> SigningKey:
    """Write a new private key that only this user can read, and its public key to `FILE.pub`.

    Raises:
        SigningError: The file exists.
    """
    key = PrivateKey.generate()
    described = _describe(key.public, name or _suggest_name(file, key.public), stage)
    file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    try:
        descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        raise SigningError(
            f"{file}: the file exists, and a key is never overwritten",
            hint="choose another name, or move the old key away",
            code="KeyExists",
        ) from None
    with os.fdopen(descriptor, "w", encoding="ascii") as stream:
        stream.write(key.to_pem())
    file.with_name(f"{file.name}.pub").write_text(key.public.pem, encoding="ascii")
    if _would_be_committed(file):
        warn(f"Git does not ignore the private key {file}; move it, or add it to .gitignore")
    return described


def _would_be_committed(file: Path) -> bool:
    if (git := shutil.which("git")) is None:
        return False
    command = [git, "check-ignore", "--quiet", "--", f"./{file.name}"]
    done = run_program(command, cwd=file.parent)
    return done.returncode == 1  # 128 outside a repository


def show_key(file: Path, name: str = "", stage: str = "") -> SigningKey:
    """Return the policy entry for a private or public key."""
    key = read_public_key(file)
    return _describe(key, name or _suggest_name(file, key), stage)


def read_public_key(file: Path) -> PublicKey:
    """Read a public key, or derive it from a private one."""
    text = read_key_file(file)
    if "PRIVATE KEY" in text:
        return PrivateKey.parse(text, str(file)).public
    return PublicKey.parse(text, str(file))


def _suggest_name(file: Path, key: PublicKey) -> str:
    """Return a name that differs from that of the key which this one replaces."""
    words = re.findall("[a-z0-9]+", file.name.partition(".")[0].lower()[:40])
    return "-".join((*(words or ["key"]), key.id[:6]))


def _describe(key: PublicKey, name: str, stage: str) -> SigningKey:
    use = KeyUse.STAGE if stage else KeyUse.PACKAGE
    try:
        entry = TrustedKey(name=name, use=use, stage=stage or None, public_key=key.pem)
    except ValidationError as error:
        raise UsageError(
            f"--{error.errors()[0]['loc'][0]}: use at most 63 lower-case letters, digits and"
            " hyphens",
            code="InvalidOptions",
        ) from None
    return SigningKey(id=key.id[:SHORT_ID], entry=entry.to_dict())

"""Authentication and authorization with bearer tokens. Only token digests are stored on disk.

A token has 256 random bits, so unlike a password, it cannot be brute-forced from a plain SHA-256.
"""

import hashlib
import hmac
import secrets
import threading
from collections.abc import Sequence
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Self

from pydantic import BaseModel, ConfigDict, Field, ValidationError, model_validator

from sluice_ledger.errors import LedgerError
from sluice_ledger.validation import NAMESPACE_PATTERN, format_errors

TOKEN_BYTES = 32


class Scope(StrEnum):
    """What a token allows."""

    WRITE = "write"
    """Submit predictions, summaries, references, review and served rows. Used by model servers."""
    LABEL = "label"
    """Submit labels and KPI events. Used by sources of ground truth."""
    LOG = "log"
    """Submit the predictions of deployments in log-only mode. Used by applications."""
    READ = "read"
    """Query counts and the pair log, and choose the columns of segments. Used by the operator."""
    ERASE = "erase"
    """Erase a subject. Used by those responsible for personal data."""
    MONITOR = "monitor"
    """Read summaries, labels and served features, and store the results. Used by the monitor."""
    REVIEW = "review"
    """Read the review queue and recorded inputs. Used by reviewers, backtests and training."""
    AUDIT = "audit"
    """Read and verify the audit log, and request checkpoints. Used by auditors."""
    OPERATE = "operate"
    """Read the audit log, and record approvals and rollouts in it. Used by the operator."""
    RECORD = "record"
    """Add training, registration, tokens and restores to the audit log, and read labelled
    predictions. Used by training."""
    BACKTEST = "backtest"
    """Store backtests that a GovernancePolicy trusts. Used by backtest jobs."""
    EXPLAIN = "explain"
    """Read predictions, labels and summaries, and look up the recorded inputs of requests. Used by
    the operator and the monitor to find where a model is worse."""


_IMPLIED_SCOPES = {(Scope.READ,): Scope.OPERATE, (Scope.REVIEW,): Scope.RECORD}
"""What the tokens of the operator and of training gain in a file that predates the audit log."""


class TokenEntry(BaseModel):
    """One token, identified by its digest."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    name: Annotated[str, Field(min_length=1)]
    """Name of the token's holder, as shown in messages."""
    sha256: Annotated[str, Field(pattern=r"^[0-9a-f]{64}$")]
    scopes: Annotated[tuple[Scope, ...], Field(min_length=1)]
    namespaces: tuple[Annotated[str, Field(min_length=1, pattern=NAMESPACE_PATTERN)], ...] = ()
    """The namespaces that the token is limited to. If empty, it covers the whole ledger."""

    @model_validator(mode="after")
    def _check_erasure(self) -> Self:
        if self.namespaces and Scope.ERASE in self.scopes:
            raise ValueError("the scope erase covers all namespaces, so remove it or `namespaces`")
        return self


class Tokens(BaseModel):
    """The content of the JSON token file."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    tokens: tuple[TokenEntry, ...]

    def add_implied_scopes(self) -> tuple[TokenEntry, ...]:
        """Return the entries, with access to the audit log unless the file itself grants any."""
        granted = {scope for one in self.tokens for scope in one.scopes}
        if granted & {Scope.AUDIT, Scope.OPERATE, Scope.RECORD}:
            return self.tokens
        return tuple(
            one.model_copy(update={"scopes": (*one.scopes, _IMPLIED_SCOPES[one.scopes])})
            if one.scopes in _IMPLIED_SCOPES
            else one
            for one in self.tokens
        )


class TokensError(LedgerError):
    """The token file is unreadable or invalid."""


class TokenStore:
    """The entries of a token file, reloaded when the file changes."""

    def __init__(self, path: Path) -> None:
        """Read the file.

        Raises:
            TokensError: The file is unreadable or invalid.
        """
        self._path = path
        self._lock = threading.Lock()
        self._stamp, self._entries = self._read()

    def find_entry(self, token: str) -> TokenEntry | None:
        """Return the entry for a token, or None if the token is unknown.

        Raises:
            TokensError: The file has changed and is now unreadable or invalid.
        """
        digest = token_digest(token)
        found = None
        for entry in self._current_entries():
            # Compare every entry in constant time to prevent timing attacks.
            if hmac.compare_digest(entry.sha256, digest):
                found = entry
        return found

    def _current_entries(self) -> Sequence[TokenEntry]:
        with self._lock:
            if self._file_stamp() != self._stamp:
                self._stamp, self._entries = self._read()
            return self._entries

    def _read(self) -> tuple[tuple[int, int], tuple[TokenEntry, ...]]:
        stamp = self._file_stamp()
        try:
            return stamp, Tokens.model_validate_json(self._path.read_bytes()).add_implied_scopes()
        except OSError as error:
            raise self._read_error(error) from error
        except ValidationError as error:
            raise TokensError(
                f'{self._path}: {format_errors(error)}; expected {{"tokens": [{{"name": …,'
                ' "sha256": …, "scopes": ["write"]}]}; generate entries with'
                " `python -m sluice_ledger.server token`",
                code="InvalidTokenFile",
            ) from None

    def _file_stamp(self) -> tuple[int, int]:
        try:
            status = self._path.stat()
        except OSError as error:
            raise self._read_error(error) from error
        return status.st_mtime_ns, status.st_ino

    def _read_error(self, error: OSError) -> TokensError:
        return TokensError(
            f"{self._path}: cannot read the token file: {error.strerror}; set"
            " SLUICE_LEDGER_TOKENS_FILE to a readable file",
            code="TokenFileUnreadable",
        )


def generate_token() -> str:
    """Generate a random token, to be shown only once."""
    return secrets.token_urlsafe(TOKEN_BYTES)


def token_digest(token: str) -> str:
    """Return the SHA-256 digest that is stored instead of the token."""
    return hashlib.sha256(token.encode()).hexdigest()

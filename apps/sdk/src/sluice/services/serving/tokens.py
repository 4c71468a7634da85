"""Adds, lists and removes the entries of a deployment's token file."""

import secrets
from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime

from sluice_base.text import Text
from sluice_core.api.serving import TokenSource
from sluice_core.errors import SpecError
from sluice_kube.errors import SluiceError
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_ledger.audit import AuditKind, derive_event_id
from sluice_operator.gateway import token_file
from sluice_operator.gateway.token_file import TokenRecord

from sluice.services.audit_log.events import record_event
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.home import report_new_home
from sluice.services.installation.target import Target
from sluice.services.installation.token_store import FileStore, SecretStore
from sluice.services.messages.notices import warn
from sluice.services.messages.python_wording import parse_stored
from sluice.services.rollouts.status import open_rollouts

__all__ = [
    "NewToken",
    "TokenRecord",
    "complete_clients",
    "create_token",
    "list_tokens",
    "revoke_tokens",
]


@dataclass(frozen=True, slots=True, kw_only=True)
class NewToken:
    """A token that has just been created."""

    record: TokenRecord
    secret: str = field(repr=False)
    place: str
    """Where the token's digest is stored."""
    warning: str
    """Why the token protects nothing yet, or an empty string."""


def create_token(target: Target, name: str, client: str) -> NewToken:
    """Store the digest of a new token, and return the token."""
    _require_name("client", client)
    store, warning = _open_store(target, name)
    entropy = secrets.token_bytes(token_file.ID_BYTES + token_file.SECRET_BYTES)
    token, record = token_file.build_token(client, entropy, f"{datetime.now(UTC):%FT%TZ}")

    def append(content: bytes) -> bytes:
        lines = token_file.decode_lines(content) or [token_file.HEADING]
        return _join_lines([*lines, record.format_line()])

    with report_new_home(target):
        store.update(append)
    _record_change(target, name, record, "created")
    return NewToken(record=record, secret=token, place=store.describe(), warning=warning)


def list_tokens(target: Target, name: str) -> list[TokenRecord]:
    """Return the tokens of a deployment, and warn if its token file is invalid."""
    store, warning = _open_store(target, name)
    records, problem = token_file.parse_tokens(store.read())
    if not records:
        choose_installation(target).warn_if_absent()
    _warn(warning, problem and f"{store.describe()}: " + parse_stored(problem))
    return list(records)


def revoke_tokens(
    target: Target, name: str, client: str, token_id: str | None
) -> list[TokenRecord]:
    """Remove all of a client's tokens, or one of them, and return them. Other lines are preserved.

    Raises:
        SpecError: There is no such token.
    """
    store, warning = _open_store(target, name)
    revoked: list[TokenRecord] = []

    def remove(content: bytes) -> bytes:
        lines = token_file.decode_lines(content)
        records = filter(None, map(token_file.parse_line, lines))
        revoked[:] = [one for one in records if one.client == client and token_id in {None, one.id}]
        if not revoked:
            which = "token" if token_id is None else "token with that ID"
            raise SpecError(
                f"{name}: the client has no {which} in {store.describe()}",
                hint=Text("see {}", target.name_command("token", "list", name)),
                code="TokenNotFound",
            )
        return _join_lines(line for line in lines if token_file.parse_line(line) not in revoked)

    store.update(remove)
    for record in revoked:
        _record_change(target, name, record, "revoked")
    _warn(warning)
    if choose_installation(target).is_unattended():
        warn(Text("the controller is not running, so the token stays valid until {sluice up}"))
    return revoked


def complete_clients(target: Target, name: str, incomplete: str) -> list[str]:
    """Return the client names with this prefix, or an empty list if they cannot be read."""
    try:
        records, _ = token_file.parse_tokens(_open_store(target, name)[0].read())
    except (SluiceError, OSError):
        return []
    return sorted({one.client for one in records if one.client.startswith(incomplete)})


def _open_store(target: Target, name: str) -> tuple[FileStore | SecretStore, str]:
    """Return the token store that a deployment specifies, or the default one and a warning."""
    _require_name("deployment", name)
    rollouts = open_rollouts(target)
    exists = rollouts.cluster.get(MODEL_DEPLOYMENT, rollouts.namespace, name) is not None
    access = rollouts.wanted(name).spec.access if exists else None
    source, warning = access.tokens if access else None, ""
    if source is None:
        state = "does not require API tokens" if exists else "is not deployed yet"
        source, warning = (
            TokenSource(),
            f"{name} {state}; to require tokens, apply it with `access: {{tokens: {{}}}}`",
        )
    return choose_installation(target).open_tokens(rollouts, *source.locate(name)), warning


def _record_change(target: Target, name: str, record: TokenRecord, change: str) -> None:
    data = {"change": change, "client": record.client, "id": record.id}
    event_id = derive_event_id(name, record.client, record.id, change)
    record_event(target, AuditKind.TOKEN, event_id, data=data, deployment=name)


def _require_name(what: str, name: str) -> None:
    if not token_file.CLIENT.fullmatch(name):
        raise SpecError(
            f"{name!r} is not a valid {what} name",
            hint="use up to 63 lower-case letters and digits, with hyphens between them",
            code="InvalidName",
        )


def _join_lines(lines: Iterable[str]) -> bytes:
    return "".join(f"{line}\n" for line in lines).encode()


def _warn(*warnings: str) -> None:
    for warning in filter(None, warnings):
        warn(warning)

"""Documents that the ledger itself maintains, inside the transaction that changes them."""

from contextlib import suppress
from typing import TypeVar

from pydantic import BaseModel, ValidationError

from sluice_ledger.monitoring import DocumentKey
from sluice_ledger.snapshot import Execute

GET_DOCUMENT = """
SELECT body, version FROM document WHERE kind = :kind AND deployment = :deployment AND name = :name
"""
PUT_DOCUMENT = """
INSERT INTO document VALUES (:kind, :deployment, :name, 1, :now, :body)
ON CONFLICT (kind, deployment, name) DO UPDATE
SET version = document.version + CAST(document.body <> excluded.body AS integer),
    written = :now, body = excluded.body
RETURNING version
"""
Model = TypeVar("Model", bound=BaseModel)


def parse_document(model: type[Model], body: str | None) -> Model:
    """Return a document's content, or the defaults if it is absent or invalid."""
    with suppress(ValidationError):  # the ledger stores any text as a document
        return model.model_validate_json(body or "{}")
    return model()


def load_document(execute: Execute, key: DocumentKey, model: type[Model]) -> Model:
    """Read and parse a document."""
    rows = execute(GET_DOCUMENT, key.to_dict())
    return parse_document(model, rows[0][0] if rows else None)


def save_document(execute: Execute, key: DocumentKey, content: BaseModel, now: float) -> None:
    """Create or replace a document."""
    execute(PUT_DOCUMENT, {**key.to_dict(), "body": content.model_dump_json(), "now": now})

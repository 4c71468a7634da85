"""Finds the person that each row of a request is about, so that the row can be erased."""

from typing import Any

from sluice_ledger.batch import digest_user
from sluice_ledger.records import canonical_text

from sluice_serving.errors import RejectedRequestError, RequestProblem
from sluice_serving.json_rows import RecordRows
from sluice_serving.request_id import SUBJECT_COLUMN_HEADER, RequestIdentity
from sluice_serving.request_parser import Inputs, read_extra_input


def find_row_subjects(
    identity: RequestIdentity, tensors: Inputs, rows: int
) -> list[str | None] | None:
    """Return the digest of each row's subject, or None if the request names none.

    Raises:
        RejectedRequestError: The request names a subject column that it does not have.
    """
    if not (name := identity.subject_column):
        return [identity.row_subject] * rows if identity.row_subject else None
    values = read_extra_input(tensors, name)
    is_absent = isinstance(tensors, RecordRows) and all(name not in one for one in tensors.records)
    if is_absent or len(values) != rows:
        text = f"names the input {name!r}, which the request lacks; send one value for each row"
        problem = RequestProblem(field=SUBJECT_COLUMN_HEADER, text=text, code="NoSubjectColumn")
        raise RejectedRequestError([problem])
    return [_digest(one) or identity.row_subject for one in values]


def _digest(value: Any) -> str | None:
    if value is None or value != value:  # noqa: PLR0124 - true for NaN
        return None
    text = value.decode(errors="replace") if isinstance(value, bytes) else canonical_text(value)
    return digest_user(text.strip()) if text.strip() else None

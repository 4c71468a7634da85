"""Finds the person that each row of a request is about, so that the row can be erased."""

import logging
from collections.abc import Mapping, Sequence
from functools import lru_cache, partial
from typing import Any

from sluice_ledger.batch import digest_user, join_subjects
from sluice_ledger.records import canonical_text
from sluice_package.portable.fields import ABSENT
from sluice_package.portable.spelling import find_spelling
from sluice_package.subjects import SubjectColumn, spell_subject

from sluice_serving.errors import RejectedRequestError, RequestProblem
from sluice_serving.json_rows import RecordRows, UnnamedColumns
from sluice_serving.request_id import SUBJECT_COLUMN_HEADER, RequestIdentity
from sluice_serving.request_parser import Inputs, read_extra_input

logger = logging.getLogger("mlserver.sluice")
Digests = list[str | None]


class SubjectFinder:
    """Uses both the subject that a request names and the column in the project's `subject`."""

    def __init__(
        self,
        default: SubjectColumn | None,
        inputs: Sequence[str],
        spellings: Mapping[str, Any] | None = None,
    ) -> None:
        """`inputs` are the names of the contract's columns, for rows that have no names."""
        self.default, self._inputs = default, inputs
        self._find_spelling = lru_cache(partial(find_spelling, spellings))
        self._has_warned = False

    def find(self, identity: RequestIdentity, tensors: Inputs, rows: int) -> Digests | None:
        """Return the `row_subject` of each row, or None if the request has no subjects.

        Raises:
            RejectedRequestError: The request names a subject column that it does not have.
        """
        if (named := self._find_named(identity, tensors, rows)) is None:
            return self.find_default(tensors, rows)
        defaults = self.default and self._read(tensors, self.default.name, rows)
        return list(map(join_subjects, named, defaults)) if defaults else named

    def _find_named(self, identity: RequestIdentity, tensors: Inputs, rows: int) -> Digests | None:
        if not (name := identity.subject_column):
            return [identity.row_subject] * rows if identity.row_subject else None
        if (digests := self._read(tensors, name, rows)) is None:
            text = f"names the input {name!r}, which the request lacks; send one value for each row"
            problem = RequestProblem(field=SUBJECT_COLUMN_HEADER, text=text, code="NoSubjectColumn")
            raise RejectedRequestError([problem])
        return [one or identity.row_subject for one in digests]

    def find_default(self, tensors: Inputs, rows: int) -> Digests | None:
        """Return the digests of the project's subject column. Log once if a request lacks it."""
        if self.default is None:
            return None
        digests = self._read(tensors, self.default.name, rows)
        if digests is None and not self._has_warned:
            self._has_warned = True
            logger.warning(
                "A request lacks %r, the subject column of this model, so `sluice erase` cannot"
                " find its predictions by that subject. Send the column with each row.",
                self.default.name,
            )
        return digests

    def _read(self, tensors: Inputs, name: str, rows: int) -> Digests | None:
        values = read_extra_input(tensors, name)
        if isinstance(tensors, UnnamedColumns) and name in self._inputs:
            values = tensors.columns[self._inputs.index(name)]
        if len(values) != rows or (
            isinstance(tensors, RecordRows)
            and values[0] is None
            and all(one is ABSENT for one in tensors.find_values([name])[name])
        ):
            return None
        is_integer = self.default == SubjectColumn(name, is_integer=True)
        if (spelling := self._find_spelling(name)) and spelling.width:
            values = [spelling.read(one, "string") or one for one in values]
        return [_digest(one, is_integer=is_integer) for one in values]


def _digest(value: Any, *, is_integer: bool) -> str | None:
    if value is None or value != value:  # noqa: PLR0124 - true for NaN
        return None
    text = value.decode(errors="replace") if isinstance(value, bytes) else canonical_text(value)
    subject = spell_subject(text, is_integer=is_integer)
    return digest_user(subject) if subject else None

"""Labelling a review queue one row at a time, by any number of users at once.

Rows are ordered by a hash of their request and the user. The order reveals nothing about the
predictions, and two users rarely get the same row. Rows that decide a rollout keep the random order
in which they were drawn.
"""

import hashlib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Final

from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_ledger.errors import LedgerError
from sluice_ledger.monitoring import ReviewRow as ReviewRow  # noqa: PLC0414 - for the console

from sluice.errors import InvalidInputError, NotFoundError
from sluice.services.installation.access import Right
from sluice.services.installation.ledger_access import open_named_ledger
from sluice.services.installation.target import Target
from sluice.services.review.queue import GivenLabel, ReviewQueue, RolloutRows, format_inputs

READ_REVIEWS: Final = Right(
    verb="get", kind=MODEL_DEPLOYMENT, subresource="reviews", role="sluice-reviewer"
)
LABEL_REVIEWS: Final = replace(READ_REVIEWS, verb="create")
CONFLICTS: Final = frozenset({"ConflictingLabels", "RequestErased", "ReviewRowNotFound"})
"""The codes of errors that mean that a row has changed since the user saw it."""
_MAX_SHORTCUTS: Final = 9
_DIGITS: Final = tuple("0123456789")


@dataclass(frozen=True, slots=True, kw_only=True)
class Question:
    """A row, and the labels that it can have."""

    row: ReviewRow
    target: str
    classes: tuple[str, ...] | None
    """Empty for a numeric target, and None if the ledger does not have the model's contract."""

    @property
    def key(self) -> str:
        """The identifier of the row in addresses and forms."""
        return identify_row(self.row)

    @property
    def inputs(self) -> dict[str, str]:
        """The row's inputs as text."""
        return format_inputs(self.row)

    @property
    def shortcuts(self) -> dict[str, str]:
        """The key to press for each class. It is empty if the label must be typed."""
        classes = self.classes or ()
        if len(classes) > _MAX_SHORTCUTS:
            return {}
        digits = [one in _DIGITS for one in classes]  # a digit must not select another number
        keys = classes if all(digits) else "abcdefghi" if any(digits) else _DIGITS[1:]
        return dict(zip(classes, keys, strict=False))


@dataclass(frozen=True, slots=True, kw_only=True)
class Position:
    """A user's place in the queue."""

    question: Question | None
    """None at the end of the queue, or if the requested row has left it."""
    previous: str
    """The key of the row to go back to, if there is one."""
    waiting: int
    reviewed: int
    """The number of rows that were labelled in a review, by any user."""
    own: int
    rollout: RolloutRows | None = None


def identify_row(row: ReviewRow) -> str:
    """Return a row's key, which depends only on its request ID and its number."""
    return hashlib.sha256(f"{row.row} {row.request_id}".encode()).hexdigest()[:24]


@contextmanager
def open_namespace_queue(target: Target) -> Iterator[ReviewQueue]:
    """Open the review queue with only the rows of the target's namespace."""
    with open_named_ledger(target, None, "review") as ledger:
        yield ReviewQueue(
            ledger.in_namespace(target.namespace) if target.namespace else ledger, target
        )


class Labeller:
    """One user's work on a deployment's queue. Each method may raise `LedgerError`."""

    def __init__(self, queue: ReviewQueue, deployment: str, by: str) -> None:
        self._queue, self._deployment, self._by = queue, deployment, by

    def find_position(self, *, key: str = "", after: str = "") -> Position:
        """Return the position at a row, or else at the first waiting row after another one."""
        position = self._find_position(key, after, draws=not (key or after))
        if after and position.rollout and not position.question:
            return self._find_position(key, after, draws=True)
        return position

    def _find_position(self, key: str, after: str, *, draws: bool) -> Position:
        waiting = self._read(labelled=False, draws=draws)
        labelled, rollout = self._read(labelled=True), self._queue.rollout
        waiting = {one: row for one, row in waiting.items() if one not in labelled}
        own = [one for one, row in labelled.items() if row.labelled_by == self._by]
        places = {identify_row(row): at for at, row in enumerate(rollout.rows if rollout else ())}

        def order(one: str) -> tuple[int, str]:
            digest = hashlib.sha256(f"{one} {self._by}".encode()).hexdigest()
            return places.get(one, -1), digest if one else ""

        key = key or min(
            (one for one in waiting if order(one) > order(after)), key=order, default=""
        )
        row = labelled.get(key) or waiting.get(key)
        earlier = (
            one for one in (*waiting, *own) if one == after or order(one) < order(after or key)
        )
        return Position(
            question=self._build_question(row) if row else None,
            previous=max(earlier, key=order, default=""),
            rollout=rollout,
            waiting=len(waiting),
            reviewed=sum(bool(one.labelled_by) for one in labelled.values()),
            own=len(own),
        )

    def find_row(self, key: str) -> ReviewRow:
        """Return a row of the queue.

        Raises:
            NotFoundError: It has left the queue.
        """
        if row := self._read(labelled=False).get(key) or self._read(labelled=True).get(key):
            return row
        raise NotFoundError(
            "this row is no longer in the queue; continue with the next row",
            code="ReviewRowNotFound",
        )

    def label(self, row: ReviewRow, text: str, replaces: str = "") -> bool:
        """Submit a label, and return False if the row already had it.

        Args:
            row: The row that the user saw. It may have left the queue since then.
            text: The label.
            replaces: The label that the user saw. It is replaced only if it is the user's own.

        Raises:
            InvalidInputError: The label is empty, or is not valid for the model.
        """
        if not text.strip():
            raise InvalidInputError(
                "there is no label to save", hint="enter one, or skip the row", code="EmptyLabel"
            )
        stored = self._read(labelled=True).get(identify_row(row)) if replaces else None
        is_own = stored is not None and (stored.label, stored.labelled_by) == (replaces, self._by)
        label = GivenLabel(row, text, self._by).to_label(correct=is_own)
        result = self._queue.ledger.take_labels([label])
        if result.refused:
            raise InvalidInputError(result.refused[0].reason, code="InvalidRecord")
        if result.contradictions:
            kept = result.contradictions[0].kept
            raise LedgerError(
                f"this row was labelled {kept!r} in the meantime, and that label is kept",
                code="ConflictingLabels",
            )
        if result.erased:
            raise LedgerError("this request was erased in the meantime", code="RequestErased")
        self._queue.restore([replace(row, label=None, labelled_by="")])
        return bool(result.new or result.corrected)

    def _read(self, *, labelled: bool, draws: bool = False) -> dict[str, ReviewRow]:
        rows = self._queue.read(self._deployment, labelled=labelled, draws=draws)
        return {identify_row(row): row for row in rows}

    def _build_question(self, row: ReviewRow) -> Question:
        contract = self._queue.find_contract(row)
        if contract is None:
            return Question(row=row, target="label", classes=None)
        return Question(row=row, target=contract.target, classes=tuple(contract.classes))

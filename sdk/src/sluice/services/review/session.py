"""One user's labelling session. Rows keep their numbers, so that the user can go back."""

from sluice_ledger.errors import LedgerError
from sluice_ledger.monitoring import ReviewRow

from sluice.services.review.queue import GivenLabel, ReviewQueue


class LabellingSession:
    """A labelling session. It is not thread-safe, and each method may raise `LedgerError`."""

    def __init__(self, queue: ReviewQueue, deployment: str, by: str) -> None:
        self.queue = queue
        self.deployment = deployment
        self.by = by
        self.rows = queue.read(deployment)
        self.given: dict[int, str] = {}
        """The submitted labels by row number."""
        self._own: set[int] = set()

    def find_row(self, number: int) -> ReviewRow | None:
        """Return a row, fetching new ones after the last. Return None if there are no more."""
        if number >= len(self.rows):
            known = set(self.rows)
            self.rows += [row for row in self.queue.read(self.deployment) if row not in known]
        return self.rows[number] if number < len(self.rows) else None

    def label(self, number: int, text: str) -> None:
        """Submit a label. It can replace only a label from this session."""
        if number >= len(self.rows) or not text.strip():
            raise LedgerError(
                "there is no label to save; enter one, or skip the row", code="EmptyLabel"
            )
        row = self.rows[number]
        label = GivenLabel(row, text, self.by).to_label(correct=number in self._own)
        result = self.queue.ledger.take_labels([label])
        if result.refused:
            raise LedgerError(result.refused[0].reason, code="InvalidRecord")
        if result.contradictions:
            kept = result.contradictions[0].kept
            raise LedgerError(
                f"this row was labelled {kept!r} in the meantime, and that label is kept; skip the"
                " row",
                code="ConflictingLabels",
            )
        if result.erased:
            raise LedgerError(
                "this request was erased in the meantime; skip the row", code="RequestErased"
            )
        if result.new:
            self._own.add(number)
        self.given[number] = text
        self.queue.restore([row])

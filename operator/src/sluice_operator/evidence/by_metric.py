"""Routes each gate query to the source of its metric."""

from collections.abc import Mapping
from typing import Protocol, runtime_checkable

from sluice_core.types import GateQuery, Window

from sluice_operator.rollout.interfaces import EvidenceSource


@runtime_checkable
class HasQueryText(Protocol):
    """A source that can show the query it runs."""

    def format_query(self, question: GateQuery) -> str:
        """Return a query that a user can run to see the same numbers, or "" if there is none."""
        ...


@runtime_checkable
class RequestsTags(Protocol):
    """A source that makes model servers record segment columns, and fills the review queue."""

    def request_reviews(self, name: str, questions: tuple[GateQuery, ...]) -> None:
        """Publish or withdraw a deployment's request for labels. This never raises."""
        ...

    def withdraw_tags(self, name: str) -> None:
        """Stop recording segment columns for a deployment. This never raises."""
        ...


class EvidenceByMetric:
    """An `EvidenceSource` that delegates to one source per metric."""

    def __init__(self, sources: Mapping[str, EvidenceSource]) -> None:
        self._sources = sources
        self._taggers = [one for one in sources.values() if isinstance(one, RequestsTags)]

    def windows(self, name: str, questions: tuple[GateQuery, ...]) -> tuple[Window, ...]:
        """See `EvidenceSource.windows`. There is one call per metric, and one for all tallies."""
        for source in dict.fromkeys(self._taggers):
            source.request_reviews(name, questions)
            if not any(question.by and question.tagged for question in questions):
                source.withdraw_tags(name)
        answers: dict[str, Window] = {}
        batches: dict[str, list[GateQuery]] = {}
        for question in questions:
            is_shared = question.tally and question.metric in self._sources
            batches.setdefault("" if is_shared else question.metric, []).append(question)
        for asked in batches.values():
            windows = self._ask(name, asked[0].metric, tuple(asked))
            answers |= {window.gate: window for window in windows}
        return tuple(answers[question.gate] for question in questions)

    def format_query(self, question: GateQuery) -> str:
        """Return the query text from the metric's source, or "" if it has none."""
        source: object = self._sources.get(question.metric)
        return source.format_query(question) if isinstance(source, HasQueryText) else ""

    def _ask(self, name: str, metric: str, asked: tuple[GateQuery, ...]) -> tuple[Window, ...]:
        if metric in self._sources:
            return self._sources[metric].windows(name, asked)
        known = ", ".join(sorted(self._sources))
        error = (
            f"no data source is configured for the metric {metric!r}; available metrics: {known}"
        )
        return tuple(question.no_data(error) for question in asked)

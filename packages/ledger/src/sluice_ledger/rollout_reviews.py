"""The rows that reviewers label to decide a rollout.

The operator publishes a request, and the ledger draws pairs for it when a reviewer reads the queue.
A reviewer's label for such a row stays in the table `review`. It never becomes an ordinary label,
so it biases no other count, and the row's real outcome can still arrive.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final, Literal, NamedTuple

from pydantic import BaseModel

from sluice_ledger.monitoring import DocumentKey, DocumentKind, ReviewRow
from sluice_ledger.namespaces import OWNER
from sluice_ledger.own_documents import GET_DOCUMENT
from sluice_ledger.pair_log import PairLogPage
from sluice_ledger.segments import build_segment_key
from sluice_ledger.snapshot import OWNED, Snapshot, Values
from sluice_ledger.sql_monitoring import REVIEW_COLUMNS, to_review
from sluice_ledger.sums import find_spelling

NO_INPUTS: Final = "{}"
_PAGE_ROWS: Final = 500
_STORED: Final = f"FROM review WHERE {OWNED} AND inputs IS NOT NULL"
_LABELLED: Final = f"{_STORED} AND label IS NOT NULL AND labelled_by <> ''"
_WAITING: Final = f"{_STORED} AND label IS NULL AND reason = 'rollout'"


class ReviewRequest(BaseModel, frozen=True):
    """The labels that a rollout needs."""

    stable: str
    candidate: str
    since: int
    """See `PairLogQuery.since`."""
    rows: Literal["Disagreements", "Flagged", "Random"]
    positive: str = ""
    """The class that flagged rows have."""
    needed: int
    """The expected size of the whole sample."""
    offered: int
    """The part of it that may be drawn now."""

    @property
    def sample(self) -> str:
        """The name of the requested sample."""
        return name_sample(self.stable, self.rows, self.positive)


class DrawnPair(NamedTuple):
    """An entry of the pair log. Like that, it has no request ID. This is a stored format."""

    formed: int
    predictions: tuple[str, str]
    confidences: tuple[float | None, float | None]
    user: int
    segments: dict[str, str | None]
    review: tuple[int, float] = (0, 0.0)
    """The number and time of its row in `review`. SQLite can reuse the number of an erased row."""


class Draws(BaseModel):
    """The samples of one attempt, each in the order of its review."""

    since: int
    has_inputs: bool = False
    """Whether only pairs with recorded inputs are drawn."""
    samples: dict[str, list[DrawnPair]] = {}


@dataclass(frozen=True, slots=True, kw_only=True)
class RolloutQueue:
    """A page of the requested sample, including its labelled rows."""

    request: ReviewRequest | None = None
    has_inputs: bool = False
    rows: tuple[ReviewRow, ...] = ()
    cursor: int = 0
    has_more: bool = False


def name_sample(stable: str, rows: str, positive: str) -> str:
    """Return the key of a sample in `Draws`."""
    return f"{stable} {rows} {positive if rows == 'Flagged' else ''}"


def locate_request(deployment: str) -> DocumentKey:
    """Return the key of a deployment's `ReviewRequest`."""
    return DocumentKey(kind=DocumentKind.REVIEW_REQUEST, deployment=deployment, name="rollout")


def locate_draws(deployment: str, candidate: str) -> DocumentKey:
    """Return the key of a candidate's `Draws`."""
    return DocumentKey(kind=DocumentKind.REVIEW_DRAWS, deployment=deployment, name=candidate)


def read_request(snapshot: Snapshot, deployment: str) -> ReviewRequest | None:
    """Return the current request, if there is one."""
    found = snapshot.select(GET_DOCUMENT, locate_request(deployment).to_dict())
    return ReviewRequest.model_validate_json(found[0][0]) if found else None


def read_draws(snapshot: Snapshot, values: Values) -> tuple[Draws, int]:
    """Return the draws of the attempt that began at `since`, and the version of the document."""
    key, empty = (
        locate_draws(values["deployment"], values["candidate"]),
        Draws(since=values["since"]),
    )
    for body, version in snapshot.select(GET_DOCUMENT, key.to_dict()):
        draws = Draws.model_validate_json(body)
        return draws if draws.since == empty.since else empty, version
    return empty, 0


def read_labels(snapshot: Snapshot, values: Values, pairs: Sequence[DrawnPair]) -> list[str | None]:
    """Return the label that a reviewer gave to each pair."""
    if not pairs:
        return []
    statement = f"SELECT sequence, at, label {_LABELLED} AND sequence >= :oldest"
    found = snapshot.select(statement, {**values, "oldest": min(one.review[0] for one in pairs)})
    labels = {(sequence, at): label for sequence, at, label in found}
    return [labels.get(one.review) for one in pairs]


@dataclass(frozen=True, slots=True, kw_only=True)
class ReviewedPairs:
    """The samples of an attempt by name, each as new entries of the pair log."""

    samples: dict[str, PairLogPage]


def read_reviewed_pairs(snapshot: Snapshot, values: Values) -> ReviewedPairs:
    """Return the result of a `ReviewedPairsQuery`."""
    pages = {}
    for name, pairs in read_draws(snapshot, values)[0].samples.items():
        if not any(labels := read_labels(snapshot, values, pairs)):
            continue
        spelling, count = find_spelling(snapshot, values), len(pairs)
        stable, candidate = zip(*(one.predictions for one in pairs), strict=True)
        keys = {one: build_segment_key(values["candidate"], one) for one in values["columns"]}
        # A sample cannot show the share of unknown classes, so such rows count as skipped.
        labels = [None if spelling.is_unknown(one) else one for one in labels]
        pages[name] = PairLogPage(
            cursor=0,
            has_more=False,
            tick=0,
            ticks=(0,) * count,
            delays=(0,) * count,
            stable=stable,
            candidate=tuple(map(spelling.spell_candidate, stable, candidate)),
            stable_confidences=tuple(one.confidences[0] for one in pairs),
            candidate_confidences=tuple(one.confidences[1] for one in pairs),
            is_new=(True,) * count,
            previous_labels=(None,) * count,
            labels=tuple(map(spelling.spell_label, stable, candidate, labels)),
            users=tuple(one.user for one in pairs),
            segments={
                by: tuple(one.segments.get(key) for one in pairs) for by, key in keys.items()
            },
        )
    return ReviewedPairs(samples=pages)


def read_queue(snapshot: Snapshot, deployment: str, cursor: int) -> RolloutQueue:
    """Return the result of a `RolloutQueueQuery`."""
    if (request := read_request(snapshot, deployment)) is None:
        return RolloutQueue()
    values = {"deployment": deployment, **request.model_dump()}
    draws, end = read_draws(snapshot, values)[0], cursor + _PAGE_ROWS
    pairs = draws.samples.get(request.sample, [])
    page = RolloutQueue(request=request, has_inputs=draws.has_inputs, cursor=end)
    if not (numbers := ", ".join(str(one.review[0]) for one in pairs[cursor:end])):
        return page
    ((namespace,),) = snapshot.select(OWNER, values) or (("",),)
    found = {
        (sequence, at): replace(to_review(rest, namespace), prediction="", confidence=None)
        for part in (_LABELLED, _WAITING)
        for sequence, at, *rest in snapshot.select(
            f"SELECT sequence, at, {REVIEW_COLUMNS} {part} AND sequence IN ({numbers})", values
        )
    }
    rows = (
        row
        for place, one in enumerate(pairs[cursor:end], cursor)
        if (row := found.get(one.review)) and (place < request.offered or row.label is not None)
    )
    return replace(page, rows=tuple(rows), has_more=end < len(pairs))

"""Access to the ledger's review queue."""

import getpass
import json
import time
from collections import Counter
from collections.abc import Generator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict
from datetime import UTC, datetime
from typing import Any, NamedTuple

from sluice_base.text import Text, get_text
from sluice_components.predict.batch_revision import name_batch_revision
from sluice_components.reviews.ledger import iterate_reviews
from sluice_core.errors import SpecError
from sluice_core.text import format_count
from sluice_kube.errors import ClusterError
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind, ReviewReason, ReviewRow
from sluice_ledger.queries import RolloutQueueQuery
from sluice_ledger.records import Label
from sluice_ledger.rollout_reviews import NO_INPUTS, ReviewRequest
from sluice_ledger.scopes import strip_namespace
from sluice_package.contract import Contract

from sluice.services.installation.ledger_access import open_named_ledger
from sluice.services.installation.target import Target, format_hint
from sluice.services.messages.notices import warn

_SOURCES = {
    "Disagreements": "rows on which the two models disagree",
    "Flagged": "rows that either model flags",
    "Random": "a random sample of its rows",
}

_HEADS = ("SERVED (UTC)", "REQUEST", "ROW", "REASON", "PREDICTION", "CONFIDENCE")


class GivenLabel(NamedTuple):
    """A label that a user gave to a row."""

    row: ReviewRow
    label: str
    """The label, or empty if the row was skipped."""
    by: str
    location: str = ""
    """The label's location in a file."""

    def to_label(self, *, correct: bool) -> Label:
        """Convert to a ledger `Label`."""
        return Label(
            request_id=self.row.request_id,
            row=self.row.row,
            label=self.label,
            at=time.time(),
            correction=correct,
            by=self.by,
            deployment=strip_namespace(self.row.deployment),
        )


class RolloutRows(NamedTuple):
    """The rows that decide a rollout, in the order in which to label them."""

    request: ReviewRequest
    has_inputs: bool
    rows: list[ReviewRow]
    """Including the labelled ones."""

    @property
    def waiting(self) -> list[ReviewRow]:
        """The rows without a label."""
        return [row for row in self.rows if row.label is None]

    @property
    def labels(self) -> int:
        """The number of labelled rows."""
        return len(self.rows) - len(self.waiting)

    @property
    def remaining(self) -> int:
        """About how many more labels the rollout needs."""
        return max(self.request.needed - self.labels, len(self.waiting))

    @property
    def source(self) -> str:
        """What the rows are drawn from."""
        return _SOURCES[self.request.rows]

    def describe(self) -> str:
        """Return what the rollout needs, and how to provide it."""
        name, labels = self.request.candidate, format_count(self.remaining, "more label")
        if not self.remaining:
            return f"the rollout of {name} has the labels that it requested; check its status"
        parts = [f"the rollout of {name} needs about {labels} for {self.source}"]
        if self.waiting:
            parts.append("label them in order, because a skipped row counts as the worst case")
            parts.append(
                "rows that already have an uploaded label are included, because that label may be"
                " provisional and omitting them would bias the sample"
            )
        if len(self.waiting) < self.remaining:
            parts.append(f"further rows need more {'recorded ' * self.has_inputs}predictions")
        if not self.has_inputs:
            parts.append(
                "inputs are not recorded, so look them up by request ID, or add `recording: {}` to"
                " the deployment's spec"
            )
        elif lacking := sum(row.inputs == NO_INPUTS for row in self.waiting):
            rows = format_count(lacking, "row")
            parts.append(f"the inputs of {rows} were lost, so look them up by request ID")
        return "; ".join(parts)


class ReviewQueue:
    """The review queue of a ledger. Each method may raise `LedgerError`."""

    def __init__(self, ledger: Ledger, target: Target | None = None) -> None:
        self.ledger = ledger
        self.target = target or Target()
        self.rollout: RolloutRows | None = None
        """What a rollout requested when the waiting rows were last read."""
        self._contracts: dict[DocumentKey, Contract | None] = {}

    def explain_empty(self) -> str:
        """Explain when the queue has rows."""
        if self.rollout:
            return self.rollout.describe()
        return Text(
            "new predictions are queued while a shadow waits for labels or the ModelDeployment has"
            " `monitor: {{review: {{}}}}`, and leave the queue once labelled (see {})",
            format_hint(self.target, "review", "list", "--labelled"),
        )

    def read(
        self, deployment: str, *, labelled: bool = False, draws: bool = True
    ) -> list[ReviewRow]:
        """Return the rows that decide a rollout in their order, or else the others, newest first.

        A rollout's rows without inputs follow the others instead of replacing them.
        """
        deciding = []
        if not labelled:
            self.rollout = self._read_rollout(deployment, draws=draws)
            deciding = self.rollout.waiting if self.rollout else []
            if self.rollout and self.rollout.has_inputs:
                return deciding
        return list(iterate_reviews(self.ledger, deployment, labelled=labelled))[::-1] + deciding

    def add_need(self, summary: str) -> str:
        """Add what a rollout needs to a summary of the waiting rows."""
        return Text("{}\n{}", summary, self.rollout.describe()) if self.rollout else summary

    def _read_rollout(self, deployment: str, *, draws: bool) -> RolloutRows | None:
        page = self.ledger.query(RolloutQueueQuery(deployment=deployment, draws=draws))
        rows = list(page.rows)
        while page.has_more:
            page = self.ledger.query(RolloutQueueQuery(deployment=deployment, cursor=page.cursor))
            rows += page.rows
        return RolloutRows(page.request, page.has_inputs, rows) if page.request else None

    def find_contract(self, row: ReviewRow) -> Contract | None:
        """Return the contract of the row's model, or None if the ledger has no reference for it."""
        own = self._read_contract(row.deployment, row.revision)
        if not (self.rollout and row.reason is ReviewReason.ROLLOUT):
            return own
        other = self._read_contract(row.deployment, self.rollout.request.candidate)
        if not (own and other):
            return own or other
        # Otherwise, a candidate could never be right about a class that it adds.
        return own.model_copy(
            update={"classes": tuple(dict.fromkeys((*own.classes, *other.classes)))}
        )

    def _read_contract(self, deployment: str, revision: str) -> Contract | None:
        revision = revision.removesuffix(name_batch_revision(""))
        key = DocumentKey(kind=DocumentKind.REFERENCE, deployment=deployment, name=revision)
        if key not in self._contracts:
            document = self.ledger.get_document(key)
            contract = json.loads(document.body).get("contract") if document else None
            self._contracts[key] = Contract.model_validate(contract) if contract else None
        return self._contracts[key]

    def restore(self, rows: Sequence[ReviewRow]) -> None:
        """Store newly labelled rows again, because newer rows may have evicted their inputs."""
        try:
            self.ledger.append_reviews(
                row for row in rows if row.inputs and row.reason is not ReviewReason.ROLLOUT
            )
        except LedgerError as error:
            warn(Text("rows that have left the queue cannot be used for training: {}", error))


@contextmanager
def open_queue(target: Target, url: str | None, deployment: str = "") -> Generator[ReviewQueue]:
    """Open the review queue of the ledger at `url`, or of the target installation.

    If a cluster has no `deployment`, print a warning, because the name is probably misspelt.

    Raises:
        LedgerError: There is no such ledger.
    """
    with open_named_ledger(target, url, "review") as ledger:
        if deployment and not url:
            _warn_if_not_deployed(target, deployment)
        yield ReviewQueue(ledger, target)


def find_login() -> str:
    """Return the user's login name.

    Raises:
        LedgerError: The user has no login name, as in some containers.
    """
    try:
        return getpass.getuser()
    except (KeyError, OSError):
        raise LedgerError(
            "this user has no login name",
            hint=Text("specify the labeller with {--by}"),
            code="UnknownUser",
        ) from None


def format_inputs(row: ReviewRow) -> dict[str, str]:
    """Return a row's inputs as display strings. Missing values are empty."""
    return {
        name: "" if value is None else str(value).encode(errors="replace").decode()
        for name, value in json.loads(row.inputs).items()
    }


def _warn_if_not_deployed(target: Target, name: str) -> None:
    """Warn if the namespace has no such deployment. Its rows in the ledger may outlive it."""
    if not target.traits.has_namespaces:
        return
    from sluice.services.rollouts.status import open_rollouts  # noqa: PLC0415 - slow to import

    try:
        with suppress(ClusterError):  # a labeller needs no permission to read deployments
            open_rollouts(target).find(name)
    except SpecError as error:
        warn(get_text(error))


class Listing:
    """The first rows of a deployment, and the number of rows per review reason."""

    def __init__(self, queue: ReviewQueue, deployment: str, limit: int, *, labelled: bool) -> None:
        self._queue, self._deployment, self._labelled = queue, deployment, labelled
        rows = queue.read(deployment, labelled=labelled)
        self._shown, self._reasons = (
            rows[: limit or None],
            Counter(row.reason.value for row in rows),
        )
        self.header = (*_HEADS, *(("LABEL", "BY") if labelled else ()))

    def to_dict(self) -> dict[str, Any]:
        """Return the JSON output."""
        plain = [asdict(row) | {"inputs": json.loads(row.inputs)} for row in self._shown]
        shown = {"total": self._reasons.total(), "reasons": self._reasons, "rows": plain}
        if rollout := self._queue.rollout:
            shown["rollout"] = {
                "candidate": rollout.request.candidate,
                "rows": rollout.request.rows,
                "labels": rollout.labels,
                "remaining": rollout.remaining,
                "has_inputs": rollout.has_inputs,
            }
        return shown

    def format_rows(self) -> list[tuple[str, ...]]:
        """Return the cells of each row."""
        return [_format_cells(row) for row in self._shown]

    def format_summary(self) -> str:
        """Return the counts, or the reason why there are no rows."""
        name, total = self._deployment, self._reasons.total()
        state = "labelled" if self._labelled else "waiting for a label"
        if not total:
            return f"no rows of {name} are {state}; {self._queue.explain_empty()}"
        counts = ", ".join(f"{count:,} {reason}" for reason, count in self._reasons.most_common())
        more = "; --limit 0 shows all" if len(self._shown) < total else ""
        return self._queue.add_need(
            f"{format_count(total, 'row')} of {name} {state}: {counts}{more}"
        )


def _format_cells(row: ReviewRow) -> tuple[str, ...]:
    return (
        f"{datetime.fromtimestamp(row.at, UTC):%Y-%m-%d %H:%M}",
        row.request_id,
        str(row.row),
        row.reason.value,
        row.prediction or "-",
        "-" if row.confidence is None else f"{row.confidence:.2f}",
        *(() if row.label is None else (row.label, row.labelled_by or "-")),
    )

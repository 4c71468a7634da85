"""Labels, events and their results in the ledger."""

import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from os import fspath
from typing import TYPE_CHECKING, Any

from sluice_base.masking import find_login
from sluice_client.results import Submission
from sluice_ledger.errors import LedgerError, StoreError

from sluice._base import ClientBase, PathLike, make_absolute
from sluice._boundary import public
from sluice.errors import InvalidInputError
from sluice.services.messages.notices import warn

if TYPE_CHECKING:
    import pandas as pd

__all__ = ["EventTotals", "Outcomes", "Submission", "blame_file", "locate_table"]


@dataclass(frozen=True, slots=True, kw_only=True)
class EventTotals:
    """The events of one name that followed a revision's predictions."""

    count: int
    total: float
    """The sum of their values."""


class Outcomes(ClientBase):
    """The methods of `Client` for labels and events."""

    _recorded_at = 0.0
    """When the ledger should have this client's latest predictions, on the monotonic clock."""

    @public
    def label(
        self,
        request_id: Any,
        label: Any,
        *,
        row: Any = 0,
        correct: bool = False,
        by: str = "",
        deployment: str = "",
    ) -> Submission:
        """Submit the true outcomes of predictions. Submitting a label twice is safe.

        Each of `request_id`, `label` and `row` can be one value, a list, an array or a Series. Two
        Series are matched by index, and anything else by position. Missing values are skipped with
        a warning. A label without a prediction is stored with a warning, after up to 3 seconds.

        Args:
            request_id: The IDs of the requests, such as `result.request_id`.
            label: Classes of the model, or numbers for a regression.
            row: The zero-based position in a request with several rows.
            correct: Whether to replace earlier labels that differ.
            by: The name of the labeller.
            deployment: The deployment that the labels judge, or `*` for all. It is required if
                several deployments have predicted the same request IDs.

        Raises:
            InvalidInputError: The arguments cannot be matched, and nothing was stored. Or some
                labels have the wrong type or conflict with earlier ones, and the others
                were stored.
        """
        from sluice.services.installation.ledger_access import open_target_ledger
        from sluice.services.labels.outcomes import build_labels, submit_labels

        labels = build_labels(request_id, label, row, correct=correct, by=by, deployment=deployment)
        with open_target_ledger(self._target, "label") as ledger:
            return submit_labels(ledger, labels)

    @public
    def event(
        self,
        request_id: Any,
        name: str,
        value: Any = 1.0,
        *,
        event_id: Any = None,
        row: Any = 0,
        deployment: str = "",
    ) -> Submission:
        """Submit business events that followed predictions, for a `BusinessKPI` gate.

        The arguments are matched as in `label`. Submitting an event twice is safe.

        Args:
            request_id: The IDs of the requests.
            name: The event name that the gate uses, such as `purchase`.
            value: The value of each event, such as the revenue.
            event_id: A unique ID for each event. The default is derived from the request and
                `name`, so specify IDs if a later call can add events to the same requests.
            row: The zero-based position in a request with several rows.
            deployment: The only deployment for which the events count. By default, they count
                for all.

        Raises:
            InvalidInputError: The arguments cannot be matched, a value is not a number, or an
                event conflicts with an earlier one.
        """
        from sluice.services.installation.ledger_access import open_target_ledger
        from sluice.services.labels.outcomes import build_events, submit_events

        events = build_events(request_id, name, value, row, event_id, deployment)
        with open_target_ledger(self._target, "label") as ledger:
            self._wait_for_recording()
            return submit_events(ledger, events, has_ids=event_id is not None)

    @public
    def import_labels(
        self,
        path: PathLike,
        *,
        correct: bool = False,
        encoding: str | None = None,
        incremental: bool = False,
        query: str = "",
        watermark: str = "",
        source: Mapping[str, Any] | None = None,
        full: bool = False,
        deployment: str = "",
    ) -> Submission:
        """Submit the labels in a table, like `sluice ledger label`.

        Args:
            path: A file, folder, glob pattern or URL, in any format that training reads. The table
                has the columns `request_id`, `label` and optionally `row` and
                `deployment`.
            correct: Whether to replace earlier labels that differ.
            encoding: The encoding of a text file that is not UTF-8, such as `utf-16` or `cp1252`.
            incremental: Whether to stream a table of any size, and skip what earlier calls have
                imported. An invalid row then rejects only itself. The next four imply this.
            query: A SELECT statement or a table name, if `path` is a database.
            watermark: A column that increases whenever a label is added or changed. New and
                changed rows then replace earlier labels.
            source: Further keys of a project's `source`, such as `{"catalog": "lake"}`.
            full: Whether to read and submit all rows again.
            deployment: The deployment that the labels judge, or `*` for all. It is required if
                several deployments have predicted the same request IDs.

        Raises:
            InvalidInputError: A line is invalid, and nothing was stored. Or some labels are not
                classes of the model or conflict with earlier ones, and the others were stored.
        """
        from sluice.services.installation.ledger_access import open_target_ledger
        from sluice.services.labels.outcome_files import read_labels
        from sluice.services.labels.outcomes import submit_labels

        if incremental or query or watermark or source or full:
            from sluice.services.labels.incremental import run
            from sluice.services.tables.source_options import format_source

            is_name = source and not source.keys().isdisjoint(("catalog", "repo"))
            keys = format_source(fspath(path) if is_name else locate_table(path), source, query)
            table = run.parse_label_source(keys, encoding)
            request = run.LabelImport(
                source=table, watermark=watermark, correct=correct, full=full, deployment=deployment
            )
            with open_target_ledger(self._target, "label") as ledger, blame_file():
                return run.to_submission(run.import_labels(ledger, request))
        with blame_file():
            labels, doubtful = read_labels(
                locate_table(path), encoding, correct=correct, deployment=deployment
            )
        with open_target_ledger(self._target, "label") as ledger:
            return submit_labels(ledger, (one.record for one in labels.shuffle()), doubtful)

    @public
    def import_events(
        self, path: PathLike, *, encoding: str | None = None, deployment: str = ""
    ) -> Submission:
        """Submit the business events in a table, like `sluice ledger event`.

        Args:
            path: A file, folder, glob pattern or URL, in any format that training reads. The table
                has the columns `event_id`, `request_id`, `name`, `value` and optionally `row` and
                `deployment`.
            encoding: The encoding of a text file that is not UTF-8, such as `utf-16` or `cp1252`.
            deployment: The only deployment for which the events count. By default, they count
                for all.

        Raises:
            InvalidInputError: A line is invalid, and nothing was stored. Or some events conflict
                with earlier ones, and the others were stored.
        """
        from sluice.services.installation.ledger_access import open_target_ledger
        from sluice.services.labels.outcome_files import read_events
        from sluice.services.labels.outcomes import submit_events

        with blame_file():
            events = [one.record for one in read_events(locate_table(path), encoding, deployment)]
        with open_target_ledger(self._target, "label") as ledger:
            self._wait_for_recording()
            return submit_events(ledger, events, has_ids=True)

    @public
    def labelled_predictions(self, name: str, revision: str) -> "pd.DataFrame":
        """Export the predictions that have a label, from a revision's requests and batches.

        Args:
            name: The name of the deployment.
            revision: The name of the revision, as in the `revision` column of `predict`.

        Returns:
            A DataFrame with the columns `time`, `prediction`, `confidence`, `label` and `selected`.
            Predictions and labels are text, and are equal if a gate counts the prediction as
            correct. `selected` marks rows that were reviewed as unsure or unusual, which are not a
            random sample.
        """
        from sluice.services.installation.ledger_access import open_target_ledger
        from sluice.services.labels.ledger_frames import read_labelled

        with open_target_ledger(self._target, "monitor") as ledger:
            frame = read_labelled(ledger, name, revision)
        if frame.empty:
            warn(f"revision {revision!r} of {name!r} has no labelled predictions; check both names")
        return frame

    @public
    def event_totals(self, name: str, revision: str, event: str) -> EventTotals:
        """Return the number and the sum of the events that followed a revision's predictions.

        Args:
            name: The name of the deployment.
            revision: The name of the revision, as in the `revision` column of `predict`.
            event: The event name, such as `purchase`.
        """
        from sluice_ledger.queries import KpiOutcomesQuery

        from sluice.services.installation.ledger_access import open_target_ledger

        query = KpiOutcomesQuery(deployment=name, revision=revision, name=event, cursor=0)
        with open_target_ledger(self._target, "monitor") as ledger:
            found = ledger.query(query)
        return EventTotals(count=found.count, total=found.total)

    def _wait_for_recording(self) -> None:
        """Avoid a false warning that an event matches no prediction."""
        time.sleep(max(self._recorded_at - time.monotonic(), 0))


@contextmanager
def blame_file() -> Iterator[None]:
    """Raise a problem of a label file as invalid input."""
    try:
        yield
    except StoreError:
        raise
    except LedgerError as error:
        raise InvalidInputError(error.problem, hint=error.hint, code=error.code) from None


def locate_table(path: PathLike) -> str:
    """Return a URL, or an absolute path."""
    if not isinstance(path, str) and not hasattr(path, "__fspath__"):
        raise InvalidInputError(
            f"`path` must be a path or a URL, not {type(path).__name__}",
            hint="pass the columns of a table to `label` or `event` instead",
            code="InvalidValue",
        )
    text = fspath(path)
    # A mistyped URL stays as it is, because its password is not masked inside a longer path.
    is_url = "://" in text or (find_login(text) and not make_absolute(path).exists())
    return text if is_url else str(make_absolute(path))

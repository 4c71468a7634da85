"""The result of a batch prediction, and batches that run in a cluster."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from sluice._base import PathLike, make_absolute, to_path
from sluice._boundary import public, translate_errors
from sluice._display import build_frame, format_card, format_table
from sluice._monitoring_results import build_drift_frame
from sluice._options import map_flags, warn_all
from sluice._pipeline import Schedule, build_schedule
from sluice._rollout import show_progress
from sluice.errors import InvalidInputError

if TYPE_CHECKING:
    import pandas as pd

    from sluice.services.predict import remote
    from sluice.services.predict.outcome import BatchOutcome

ARGUMENTS: Final = map_flags(
    *("table", "query", "keep", "prefix", "probabilities", "base", "registry", "ledger"),
    *("workspace", "namespace", "settings", "host", "image", "engine"),
    source="source_options",
    no_record="record=False",
)
"""The Python argument for each flag of `sluice predict`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchResult:
    """The result of a batch prediction.

    Attributes:
        model: The exact version, or the location of the package.
        output: Where the predictions were written, or None if they are in `predictions`.
        rows: The number of rows, including rejected ones.
        rejected: The number of rows without a prediction.
        reasons: The number of rejected rows by reason.
        has_drift: Whether any signal is in alarm.
        recorded: Whether the batch was recorded for the deployment's monitor.
    """

    model: str
    output: str | None
    rows: int
    rejected: int
    reasons: Mapping[str, int] = field(repr=False)
    has_drift: bool
    recorded: bool = field(repr=False)
    _outcome: "BatchOutcome" = field(repr=False, compare=False)
    _predictions: "pd.DataFrame | None" = field(repr=False, compare=False)

    @property
    def predictions(self) -> "pd.DataFrame":
        """The kept columns and the predictions of a batch that has no `output`."""
        if self._predictions is None:
            raise InvalidInputError(
                f"the predictions were written to {self.output}",
                hint="read them from there, or omit `output`",
                code="PredictionsNotKept",
            )
        return self._predictions

    @property
    def signals(self) -> "pd.DataFrame":
        """The state and finding of each signal."""
        from sluice.services.monitor.wording import SIGNAL_HEAD, format_findings

        rows = format_findings(self._outcome.drift.findings)
        return build_frame(SIGNAL_HEAD, rows).set_index("signal")

    @property
    def inputs(self) -> "pd.DataFrame":
        """The drift of each input from the training data, alarms first."""
        return build_drift_frame(self._outcome.drift.inputs)

    @property
    def outputs(self) -> "pd.DataFrame":
        """The drift of the predictions and their confidence."""
        return build_drift_frame(self._outcome.drift.answers)

    def to_dict(self) -> dict[str, Any]:
        """Return the result, as `sluice predict --json` prints it."""
        return self._outcome.to_dict()

    @public
    def to_html(self, path: PathLike | None = None) -> str:
        """Return a self-contained drift report, and write it to `path` if set."""
        return self._outcome.render_page(to_path(path))

    def _repr_html_(self) -> str:
        from sluice.services.monitor.wording import SIGNAL_HEAD, format_findings

        fields = {"output": self.output or "in .predictions", "rows": f"{self.rows:,}"}
        return format_card(
            f"Batch prediction with {self.model}",
            fields | {"rejected": f"{self.rejected:,}"},
            format_table(("reason", "rows"), self.reasons.items()) if self.reasons else "",
            format_table(SIGNAL_HEAD, format_findings(self._outcome.drift.findings)),
        )


def build_result(outcome: "BatchOutcome", predictions: "pd.DataFrame | None" = None) -> BatchResult:
    """Issue the warnings of a batch, and return its public form.

    Raises:
        SluiceError: Every row was rejected, or the batch was not recorded.
    """
    from sluice.services.messages.text import hide_passwords

    report, rejected = outcome.report, outcome.rejected
    warn_all(report.warnings, ARGUMENTS)
    if seen := report.training_rows:
        warn_all([f"the shadow left out {seen:,} of the rows, which a model has learned from"], {})
    if predictions is not None and rejected == report.rows:
        raise InvalidInputError(
            f"every row was rejected ({next(iter(report.reasons))})",
            hint="correct `data`",
            code="AllRowsRejected",
        )
    report.require_success()
    if rejected:
        text = (
            f"{rejected:,} of {report.rows:,} rows have no prediction"
            f" ({next(iter(report.reasons))}); the output has the reason for each row"
        )
        warn_all([text], {})
    return BatchResult(
        model=hide_passwords(report.model.uri),
        output=report.target if predictions is None else None,
        rows=report.rows,
        rejected=rejected,
        reasons=report.reasons,
        has_drift=outcome.has_drift,
        recorded=report.recorded,
        _outcome=outcome,
        _predictions=predictions,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchRun:
    """A Kubeflow run of a batch, with its ID, its state and the URL of its page."""

    id: str
    state: str
    url: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoteBatch:
    """A batch that runs in a cluster when one of its methods is called.

    Attributes:
        model: The model or deployment.
    """

    model: str
    _batch: "remote.RemoteBatch" = field(repr=False)

    @public
    def run_pod(self, *, progress: bool = False) -> BatchResult:
        """Run the batch in a Pod, without Kubeflow, and wait for its result."""
        with translate_errors(ARGUMENTS), show_progress(is_shown=progress):
            return build_result(self._batch.run_pod())

    @public
    def start(self, *, wait: bool = True, progress: bool = False) -> BatchRun:
        """Run the batch in Kubeflow, which keeps the result."""
        with translate_errors(ARGUMENTS), show_progress(is_shown=progress):
            _, run = self._batch.start(wait=wait)
        return BatchRun(id=run["run"], state=str(run["state"]), url=run["address"])

    @public
    def schedule(self, cron: str) -> Schedule:
        """Run the batch in Kubeflow on a cron schedule, in UTC. This replaces its old schedule."""
        with translate_errors(ARGUMENTS):
            name, made = self._batch.schedule(cron)
        return build_schedule(name, made)

    @public
    def unschedule(self) -> bool:
        """Stop the recurring runs of the batch, and return whether it had a schedule."""
        with translate_errors(ARGUMENTS):
            return self._batch.unschedule()

    @public
    def compile(self, path: PathLike) -> None:
        """Write the batch to a file, as a Kubeflow pipeline."""
        with translate_errors(ARGUMENTS):
            self._batch.write_pipeline(make_absolute(path))

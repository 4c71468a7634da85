"""The result of a batch prediction, with its drift."""

from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Self

from sluice_components.predict.full_disk import name_full_disk
from sluice_components.predict.job import BatchReport
from sluice_core.api.monitor import Monitor
from sluice_monitor.drift import DriftReport, check_batch


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchOutcome:
    """A batch whose target was written."""

    report: BatchReport
    drift: DriftReport

    @classmethod
    def from_report(cls, report: BatchReport, monitor: Monitor | None = None) -> Self:
        """Check a batch for drift, with a deployment's monitor settings or the default ones."""
        return cls(report=report, drift=check_batch(report.reference, report.summary, monitor))

    @property
    def has_drift(self) -> bool:
        """Whether any signal is in alarm."""
        return any(finding.alarm for finding in self.drift.findings)

    @property
    def rejected(self) -> int:
        """The number of rows without a prediction."""
        return self.report.rows - self.report.summary.rows

    def render_page(self, path: Path | None = None) -> str:
        """Return the drift report as an HTML page, and write it to `path` if that is set."""
        from sluice.services.monitor import report  # noqa: PLC0415 - slow to import

        page = report.render_batch_report(
            f"{self.report.model.uri} on {self.report.source}", self.drift
        )
        if path is not None:
            with name_full_disk(path):
                report.write_page(path, page)
        return page

    def to_dict(self) -> dict[str, Any]:
        """Return the result as plain values."""
        report, drift = self.report, self.drift
        model, answered = report.model, report.summary.rows
        plots = {"bins", "expected", "observed"}
        return {
            "model": model.uri,
            "digest": model.digest,
            "deployment": model.deployment or None,
            "revision": model.revision or None,
            "source": report.source,
            "target": report.target,
            "rows": {"read": report.rows, "answered": answered, "refused": self.rejected},
            "reasons": report.reasons,
            "warnings": report.warnings,
            "recorded": report.recorded,
            "mirrored": report.mirrored,
            "trainingRows": report.training_rows,
            "drift": {
                "findings": [asdict(finding) for finding in drift.findings],
                "inputs": [column.model_dump(exclude=plots) for column in drift.inputs],
                "answers": [column.model_dump(exclude=plots) for column in drift.answers],
            },
        }

"""What Kubeflow's UI can draw itself, from an evaluation, and what its caller is told."""

from typing import Any, Protocol

from sluice_components.evaluation_report import (
    ChampionResult,
    Evaluation,
    RocCurve,
    pack_report,
    round_metrics,
)
from sluice_components.parameter import shorten_names


class MetricsSink(Protocol):
    """What a `Metrics` artifact takes."""

    def log_metric(self, metric: str, value: float) -> None:
        """Add one scalar."""
        ...


class PlotSink(Protocol):
    """What a `ClassificationMetrics` artifact takes."""

    def log_confusion_matrix(self, categories: list[str], matrix: list[list[int]]) -> None:
        """Set the table of truth against answer."""
        ...

    def log_roc_curve(self, fpr: list[float], tpr: list[float], threshold: list[float]) -> None:
        """Set the curve."""
        ...


def show_metrics(found: Evaluation, sink: MetricsSink) -> None:
    """Every metric as a scalar, in a length that people can read."""
    for name, value in round_metrics(found.metrics).items():
        sink.log_metric(name, value)


def summarize(found: Evaluation) -> dict[str, Any]:
    """What `sluice train` says beside the metrics, as metadata of an artifact."""
    is_compared = found.champion.standing is not ChampionResult.NOT_ASKED
    return {
        **({"champion": pack_report(found.champion)} if is_compared else {}),
        "metrics": list(found.metrics),  # Kubeflow keeps the order of lists alone
        "baseline": round_metrics(found.baseline.metrics) if found.baseline else {},
        "warnings": shorten_names(list(found.warnings)),
        "dropped": shorten_names(list(found.selection.dropped)) if found.selection else [],
    }


def show_plots(found: Evaluation, sink: PlotSink) -> None:
    """The confusion matrix, and the one curve that the UI has room for; nothing of a regression."""
    if not found.classes:
        return
    sink.log_confusion_matrix(list(found.classes), [list(row) for row in found.confusion])
    if len(found.roc) == 1:
        curve: RocCurve = found.roc[0]
        sink.log_roc_curve(
            list(curve.false_positive_rate),
            list(curve.true_positive_rate),
            list(curve.thresholds),
        )

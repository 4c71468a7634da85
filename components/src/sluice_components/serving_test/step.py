"""The serving test step."""

from typing import Any

from sluice_components.artifacts import Artifact, Dataset, Input, Metrics, Model, Output, component


@component
def serving_test(
    package: Input[Model],
    holdout: Input[Dataset],
    demands: dict[str, Any],
    report: Output[Artifact],
    metrics: Output[Metrics],
) -> None:
    """Serve the package and measure latency, errors and wrong predictions on hold-out rows."""
    from sluice_components.serving_test.stage import serving_test_plain

    for name, value in serving_test_plain(package.path, holdout.path, demands, report.path).items():
        metrics.log_metric(name, value)

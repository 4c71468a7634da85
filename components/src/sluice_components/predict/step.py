"""The batch prediction step."""

from typing import Any

from sluice_components.artifacts import Artifact, Output, component


@component
def predict(
    job: dict[str, Any],
    report: Output[Artifact],
    base: str = "",
    tracking_uri: str = "",
    ledger: str = "",
) -> int:
    """Predict each row of the job's source, write the target, and return the row count."""
    from sluice_components.predict.stage import predict_plain

    locations = {"base": base, "tracking_uri": tracking_uri, "ledger": ledger}
    report.metadata.update(predict_plain(job, locations, report.path))
    return int(report.metadata["rows"])

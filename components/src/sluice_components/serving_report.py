"""What a serving test measured: read by registration and shown by `sluice train`.

It is no part of the package, whose digest must not depend on a clock.
"""

from sluice_components.evaluation_report import ReportModel, RuleResult


class ServingReport(ReportModel):
    """One package under one load."""

    digest: str
    """Of the package."""
    load: str
    """In words: `500 requests of 1 row, 50 a second`."""
    engine: str
    """What answered: `onnx` or `original`."""
    metrics: dict[str, float]
    acceptance: tuple[RuleResult, ...]

    @property
    def title(self) -> str:
        """What was tested."""
        return f"serving test ({self.engine} model, {self.load})"

    @property
    def refusals(self) -> tuple[str, ...]:
        """The rules that are not met, with what was measured; empty if all are."""
        failed = "; ".join(f"{r.rule}: {r.reason}" for r in self.acceptance if not r.passed)
        return (f"{self.title}: {failed}",) if failed else ()

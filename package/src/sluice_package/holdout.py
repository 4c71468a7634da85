"""How well a model did on its hold-out, as far as a monitor needs to know."""

from pydantic import BaseModel, ConfigDict

from sluice_package.package import ModelPackage


class HoldoutPerformance(BaseModel):
    """What late labels are compared with."""

    model_config = ConfigDict(frozen=True, use_attribute_docstrings=True)

    rows: int


def read_holdout_performance(package: ModelPackage) -> HoldoutPerformance | None:
    """None where the package was not evaluated."""
    rows = package.metrics.get("rows")
    return HoldoutPerformance(rows=rows) if isinstance(rows, int) else None

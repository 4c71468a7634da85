"""The baseline that the monitor compares a model's traffic with.

The process that runs the model stores it in the ledger, so the monitor needs no access to packages.
"""

from collections.abc import Mapping
from operator import not_
from typing import Final, Self

from pydantic import BaseModel, ConfigDict, Field

from sluice_package.bins import NEW, Bins, CategoryBins, NumberBins
from sluice_package.contract import Contract
from sluice_package.holdout import HoldoutPerformance, read_holdout_performance
from sluice_package.layout import VARIATION
from sluice_package.objective import Objective, read_objective
from sluice_package.package import ModelPackage
from sluice_package.profile import Profile
from sluice_package.schema import ColumnType
from sluice_package.segments import SegmentPerformance, read_segments
from sluice_package.sketch import CategorySketch, NumberSketch
from sluice_package.text_baseline import TextBaseline
from sluice_package.variation import Variation

PREDICTION: Final = "prediction"
CONFIDENCE: Final = "confidence"


class Reference(BaseModel):
    """The baseline distributions of a model's inputs and predictions."""

    model_config = ConfigDict(frozen=True)

    digest: str = ""
    """Digest of the package."""
    contract: Contract
    rows: int
    """Number of training rows."""
    inputs: dict[str, Bins]
    """Bins of each profiled input. Timestamps and personal text track only missing values."""
    training_inputs: dict[str, tuple[int, ...]] = Field(default_factory=dict)
    """Counts of the training rows themselves, for inputs whose bins expect new values."""
    answers: dict[str, Bins] = Field(default_factory=dict)
    """Bins of `PREDICTION` and `CONFIDENCE` on the hold-out, if the package has them."""
    importances: dict[str, float] = Field(default_factory=dict)
    """Share of each input in the permutation importance; unmeasured inputs are left out."""
    time: str = ""
    """The input that holds the event time of a row; empty if there is none, or it is personal."""
    variation: Variation = Variation()
    performance: HoldoutPerformance | None = None
    objective: Objective | None = Field(default=None, exclude_if=lambda value: value is None)
    """None if an older server stored the reference."""
    segments: dict[str, dict[str, SegmentPerformance]] = Field(
        default_factory=dict, exclude_if=not_
    )
    """Hold-out performance by column and segment."""
    views: dict[str, str] = Field(default_factory=dict, exclude_if=not_)
    """The digest of the view behind each input that is looked up."""

    @classmethod
    def from_profile(cls, contract: Contract, profile: Profile) -> Self:
        """Build a reference that has only the bins."""
        answers = profile.answers
        said = {PREDICTION: answers.prediction, CONFIDENCE: answers.confidence} if answers else {}
        sketches = ((c, profile.columns.get(c.name)) for c in contract.input.columns)
        inputs = {
            column.name: build_bins(sketch, column.type)
            for column, sketch in sketches
            if sketch and sketch.count + sketch.missing
        }
        return cls(
            contract=contract,
            rows=profile.rows,
            inputs=inputs,
            training_inputs={
                name: bins.count_sketch(sketch)
                for name, bins in inputs.items()
                if isinstance(bins, CategoryBins)
                and bins.counts[NEW]
                and isinstance(sketch := profile.columns[name], CategorySketch)
            },
            answers={name: build_bins(one) for name, one in said.items() if one and one.count},
        )

    def with_texts(self, texts: Mapping[str, TextBaseline]) -> Self:
        """Return the reference with the bins of these free-text inputs."""
        inputs = self.inputs | {name: one.bins for name, one in texts.items()}
        own = self.training_inputs | {name: one.own_counts for name, one in texts.items()}
        return self.model_copy(update={"inputs": inputs, "training_inputs": own})

    @classmethod
    def from_package(cls, package: ModelPackage) -> Self:
        """Build the full reference from a package."""
        stored = package.read(VARIATION) if VARIATION in package.manifest.files else "{}"
        variation = Variation.model_validate_json(stored)
        views = package.views.views if package.views else ()
        known = {
            "digest": package.digest,
            "importances": _read_importances(package),
            "time": _read_time_input(package),
            "variation": variation.model_copy(update={"texts": {}}),
            "performance": read_holdout_performance(package),
            "objective": read_objective(package),
            "segments": {one.column: one.holdout for one in read_segments(package)},
            "views": {name: view.digest for view in views for name in view.features},
        }
        reference = cls.from_profile(package.contract, package.profile)
        return reference.with_texts(variation.texts).model_copy(update=known)


def build_bins(sketch: NumberSketch | CategorySketch, kind: ColumnType | None = None) -> Bins:
    """Build one column's bins. Timestamps are always new, so only their presence is counted."""
    if kind is ColumnType.TIMESTAMP or not sketch.count:
        return CategoryBins(counts=(sketch.missing, 0, sketch.count))
    if isinstance(sketch, NumberSketch):
        return NumberBins.from_sketch(sketch)
    return CategoryBins.from_sketch(sketch, is_boolean=kind is ColumnType.BOOLEAN)


def _read_time_input(package: ModelPackage) -> str:
    try:
        name = package.lineage["parameters"]["values"]["time"]
    except (KeyError, TypeError):
        return ""  # only a package that was trained from a project has these parameters
    times = (one for one in package.contract.input.columns if one.type is ColumnType.TIMESTAMP)
    return next((one.name for one in times if one.name == name and not one.personal), "")


def _read_importances(package: ModelPackage) -> dict[str, float]:
    try:
        lost = {
            one["feature"]: max(one["mean"], 0)
            for one in package.metrics["importances"]
            if one.get("is_measured", True)
        }
    except (AttributeError, KeyError, TypeError):
        return {}  # a manually sealed package can have metrics of any shape
    total = sum(lost.values())
    return {name: value / total for name, value in lost.items()} if total else {}

"""The results of training and of verification."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from html import escape
from pathlib import Path

from typing_extensions import override

from sluice._base import PathLike, make_absolute
from sluice._boundary import public
from sluice._display import format_card, format_table
from sluice.errors import InvalidInputError, TrainingError
from sluice.services.installation.model_version import ModelVersion


@dataclass(frozen=True, slots=True, kw_only=True)
class Check:
    """One condition that a model must meet to be registered.

    Attributes:
        name: An acceptance rule such as `roc_auc >= 0.55`, `champion`, or the name of a check.
        passed: Whether the condition allows the model to be registered.
        detail: The measured value, or an explanation.
        is_warning: Whether the check found a problem that does not prevent registration.
    """

    name: str
    passed: bool
    detail: str
    is_warning: bool = False


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class Run:
    """A training run. The attributes from `notes` on are only set on the result of `train`.

    Attributes:
        id: The ID of the MLflow run.
        name: The name of the model.
        metrics: The metrics on the hold-out (test set).
        estimator: The full name of the estimator's class. Empty for an imported model.
        rejection: Why the model was rejected, or an empty string.
        baseline: The metrics of the best constant or baseline column. Empty for a rejected model.
        checks: The acceptance rules and other checks. Empty for a rejected model.
        warnings: Findings of the evaluation that did not prevent registration.
        notes: How the columns were used, and suggestions for improving the project.
        project: The text of the `sluice.yaml` that was trained.
        report: The evaluation report as an HTML file, in local mode.
        quarantine: The invalid rows with their reasons as a CSV file, in local mode.
    """

    id: str
    name: str
    metrics: Mapping[str, float]
    estimator: str = ""
    rejection: str = ""
    baseline: Mapping[str, float] = field(default_factory=dict)
    checks: tuple[Check, ...] = ()
    warnings: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    project: str = ""
    report: Path | None = None
    quarantine: Path | None = None
    _model: ModelVersion | None = None
    _base: Path | None = None

    @property
    def accepted(self) -> bool:
        """Whether the model passed all checks and was registered."""
        return self._model is not None

    @property
    def model(self) -> ModelVersion:
        """The registered version, for `Client.deploy`.

        Raises:
            TrainingError: The model was rejected, so it has no version.
        """
        if self._model is None:
            raise TrainingError(
                f"run {self.id[:8]} has no registered model: {self.rejection}",
                hint="train again",
                code="ModelNotRegistered",
            )
        return self._model

    @public
    def save_project(self, folder: PathLike = ".") -> Path:
        """Write the `sluice.yaml` that trains this model, and return its path.

        A DataFrame is saved in `data/`, and sources with a relative path are copied. In the folder,
        `sluice train` trains the model locally, and `sluice train -n NAMESPACE` in a cluster.

        Raises:
            InvalidInputError: The folder has another `sluice.yaml`, which is never overwritten.
        """
        from sluice.services.training.project_text import save_project

        if self._base is None:
            raise InvalidInputError(
                "this run was read from the registry, so the location of its data is unknown",
                hint="call `save_project` on the result of `train`",
                code="UnknownProject",
            )
        return save_project(self.project, self._base, make_absolute(folder))

    @override
    def __repr__(self) -> str:
        if self._model is None:
            return f"Run({self.name!r}, rejected={self.rejection!r})"
        first = [f"{name}={value:.4g}" for name, value in self.metrics.items()][:3]
        return f"Run({', '.join([self._model.uri, *first])})"

    def _repr_html_(self) -> str:
        metrics = [
            (name, f"{value:.4g}", f"{self.baseline[name]:.4g}" if name in self.baseline else "")
            for name, value in self.metrics.items()
        ]
        checks = [
            (c.name, "warning" if c.is_warning else "passed" if c.passed else "failed", c.detail)
            for c in self.checks
        ]
        lines = [*(f"Warning: {text}" for text in self.warnings), *self.notes]
        fields = {
            "Run": self.id,
            "Estimator": self.estimator,
            "Reason": self.rejection,
            "Report": self.report,
        }
        return format_card(
            f"{self._model}: accepted" if self._model else f"{self.name}: rejected",
            {name: value for name, value in fields.items() if value},
            format_table(("Metric", "Model", "Constant baseline"), metrics),
            format_table(("Check", "Result", "Detail"), checks) if checks else "",
            f"<ul>{''.join(f'<li>{escape(line)}</li>' for line in lines)}</ul>",
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Verification:
    """The result of training a model again from its record. It is true if the model is the same.

    Attributes:
        summary: The outcome in one sentence.
        step: The first step with a different result, or None if the model was reproduced.
        differences: What differs in that step.
        notes: Possible causes of a difference, and what was not compared.
    """

    summary: str
    step: str | None = field(repr=False)
    differences: tuple[str, ...] = field(repr=False)
    notes: tuple[str, ...] = field(repr=False)

    def __bool__(self) -> bool:
        return self.step is None

    def _repr_html_(self) -> str:
        return format_card(self.summary, {"Notes": "; ".join(self.notes)} if self.notes else {})

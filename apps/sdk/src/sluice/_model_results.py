"""A loaded model, and the results of operations on packages."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

from typing_extensions import override

from sluice._boundary import public, translate_errors
from sluice._display import build_frame, format_card, format_table
from sluice._options import warn_all
from sluice.errors import InvalidInputError
from sluice.services.installation.model_version import ModelVersion

if TYPE_CHECKING:
    import pandas as pd

    from sluice.services.packages.loading import LoadedModel

_INPUT_FIELDS = ("name", "type", "nullable", "minimum", "maximum", "categories")
_ARGUMENTS = {"--base": "load_model(base=...)"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Model:
    """A model that is loaded in this process. Threads can share it.

    Attributes:
        uri: The exact version, or the location of the package.
        digest: The SHA-256 digest of the package.
        target: The name of the predicted column.
        classes: The classes as strings. Empty for a regression.
        metrics: The metrics on the hold-out, or on the sample of an imported model.
        card: The model card, in Markdown.
        lineage: The digests of the data, code, parameters and environment.
    """

    uri: str
    digest: str = field(repr=False)
    target: str
    classes: tuple[str, ...] = field(repr=False)
    metrics: Mapping[str, float] = field(repr=False, compare=False)
    card: str = field(repr=False)
    lineage: Mapping[str, Any] = field(repr=False, compare=False)
    _loaded: "LoadedModel" = field(repr=False, compare=False)

    @property
    def inputs(self) -> "pd.DataFrame":
        """The type and the allowed values of each input."""
        return build_frame(_INPUT_FIELDS, self._list_inputs()).set_index("name")

    @public
    def predict(
        self,
        table: Any,
        *,
        probabilities: bool = False,
        errors: Literal["raise", "report"] = "raise",
    ) -> "pd.DataFrame":
        """Predict each row, with the validation and the threshold of serving. Nothing is recorded.

        Args:
            table: A pandas or Polars DataFrame, or an Arrow table. It may have columns that the
                model does not use, such as the target.
            probabilities: Whether to add a column with the probability of each class.
            errors: With `report`, an invalid row gets no prediction instead of raising an
                exception, and the column `refusal_reason` states why.

        Returns:
            A DataFrame with the table's index and the column `prediction`. Depending on the model,
            it also has `confidence`, or `lower` and `upper`.

        Raises:
            InvalidInputError: A column is missing, or a value is invalid.
        """
        from sluice.services.packages.loading import drop_reasons
        from sluice.services.tables.frames import to_frame

        if errors not in {"raise", "report"}:
            raise InvalidInputError(
                f"`errors` is {errors!r}", hint="pass 'raise' or 'report'", code="InvalidValue"
            )
        with translate_errors(_ARGUMENTS):
            frame = to_frame(table, "table")
            result, warnings = self._loaded.predict(frame, probabilities=probabilities)
        warn_all(warnings, _ARGUMENTS)
        return drop_reasons(result) if errors == "raise" else result

    def _list_inputs(self) -> list[list[Any]]:
        contract = self._loaded.package.request_contract
        columns = (one.model_dump(mode="json") for one in contract.input.columns)
        return [[column[name] for name in _INPUT_FIELDS] for column in columns]

    def _repr_html_(self) -> str:
        fields = {"target": self.target, "classes": ", ".join(self.classes) or "none (regression)"}
        return format_card(
            f"Model {self.uri}",
            fields | _format_metrics(self.metrics) | {"digest": self.digest},
            format_table(("input", "type", "nullable"), (row[:3] for row in self._list_inputs())),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelImport:
    """The result of importing a model.

    Attributes:
        folder: The folder of the package.
        digest: The SHA-256 digest of the package.
        metrics: The metrics on the sample. Empty if the sample has no target.
        inputs: The names of the inputs.
        unused: The columns of the sample that are neither an input nor the target.
        champion: The comparison with the champion. Empty without a champion or a target.
        verification: `verified` if the predictions were compared with the model's origin,
            `same-versions` if the installed libraries saved it, and otherwise `unverified`: the
            versions are unknown, or `allow_unverified` has waived the comparison.
    """

    folder: Path
    digest: str = field(repr=False)
    metrics: Mapping[str, float] = field(repr=False, compare=False)
    inputs: tuple[str, ...] = field(repr=False)
    unused: tuple[str, ...] = field(repr=False)
    champion: str = field(default="", repr=False, compare=False)
    verification: str = field(default="unverified", repr=False, compare=False)
    _version: ModelVersion | None = field(repr=False)

    @property
    def model(self) -> ModelVersion:
        """The registered version, which `Client.deploy` accepts."""
        if self._version is None:
            raise InvalidInputError(
                "the model is not registered",
                hint="import it again with `name`, or use `.folder`",
                code="NotRegistered",
            )
        return self._version

    @override
    def __repr__(self) -> str:
        model = f"model={self._version.uri!r}, " if self._version else ""
        return f"ModelImport({model}folder={str(self.folder)!r})"

    def _repr_html_(self) -> str:
        fields = {
            "model": self._version or "not registered",
            "folder": self.folder,
            "inputs": ", ".join(self.inputs),
            "unused": ", ".join(self.unused) or "none",
            "origin": self.verification,
        }
        return format_card("Imported model", {**fields, **_format_metrics(self.metrics)})


@dataclass(frozen=True, slots=True, kw_only=True)
class PackageCheck:
    """The result of verifying a package. It is true if the package is intact.

    Attributes:
        digest: The digest that the package should have.
        difference: The first file that does not match, why a key has not signed it, or None.
    """

    digest: str
    difference: str | None

    def __bool__(self) -> bool:
        return self.difference is None


@dataclass(frozen=True, slots=True, kw_only=True)
class PackageRepair:
    """The result of repairing a package, which is now intact.

    Attributes:
        digest: The digest of the package.
        was_damaged: Whether any file had to be restored or removed.
        moved_to: The folder or URI to which the damaged files were moved, if there were any.
    """

    digest: str
    was_damaged: bool
    moved_to: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class EdgeBundle:
    """A folder that predicts with only ONNX Runtime and numpy.

    Attributes:
        folder: The folder, which is also a Python package.
        model: The exact version, or the location of the model package.
        digest: The SHA-256 digest of the bundle.
        total_bytes: The size of all files.
    """

    folder: Path
    model: str
    digest: str = field(repr=False)
    total_bytes: int


def _format_metrics(metrics: Mapping[str, float]) -> dict[str, str]:
    return {name: f"{value:.4g}" for name, value in metrics.items()}

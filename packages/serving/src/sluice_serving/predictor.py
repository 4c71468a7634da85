"""Wraps the package's predictor so that it raises serving errors."""

from typing import TYPE_CHECKING, Any

from sluice_ledger.records import Target
from sluice_package import predictor
from sluice_package.contract import Contract
from sluice_package.model_loader import UnusableModelError
from sluice_package.package import ModelPackage
from sluice_package.portable.session_inputs import Columns
from sluice_package.predictor import BasePredictor, NoAnswerError, Predictions, predict_is_argmax
from typing_extensions import override

from sluice_serving.errors import FailedModelError, RefusedPackageError

if TYPE_CHECKING:
    import pandas as pd

__all__ = [
    "Predictions",
    "Predictor",
    "build_target",
    "load_predictor",
    "predict_columns",
    "predict_is_argmax",
]


class Predictor(predictor.Predictor):
    """A model with its contract."""

    def __init__(self, model: Any, contract: Contract) -> None:
        """Detect which outputs the model supports.

        Raises:
            RefusedPackageError: The model's classes are missing or differ from the contract, or it
                cannot predict.
        """
        try:
            super().__init__(model, contract)
        except UnusableModelError as error:
            raise RefusedPackageError(str(error), code=error.code) from error.__cause__
        self._contract = contract

    def build_target(self, deployment: str, revision: str) -> Target:
        """See `build_target`."""
        return build_target(self, self._contract, deployment, revision)

    @override
    def predict(self, frame: "pd.DataFrame") -> Predictions:
        """Return the predictions for a data frame.

        Raises:
            FailedModelError: The model raised an exception or returned an invalid prediction.
        """
        try:
            return super().predict(frame)
        except NoAnswerError as error:
            raise FailedModelError(str(error), code=error.code) from error.__cause__


def load_predictor(package: ModelPackage, *, compiled: bool) -> BasePredictor:
    """Load the compiled model if it exists and is enabled, otherwise the original.

    Raises:
        RefusedPackageError: The original model is needed but cannot run here.
    """
    try:
        return predictor.load_predictor(package, compiled=compiled)
    except UnusableModelError as error:
        raise RefusedPackageError(str(error), code=error.code) from error.__cause__


def build_target(
    loaded: BasePredictor, contract: Contract, deployment: str, revision: str
) -> Target:
    """Return the target description that the ledger needs to parse a revision's labels."""
    return Target(
        deployment=deployment,
        revision=revision,
        classes=contract.classes,
        are_texts=loaded.has_text_classes,
    )


def predict_columns(loaded: BasePredictor, columns: Columns) -> Predictions:
    """Return the predictions. An original model gets a copy, because it may modify its input.

    Raises:
        FailedModelError: The model raised an exception or returned an invalid prediction.
    """
    if loaded.engine == "original":
        columns = {name: values.copy() for name, values in columns.items()}
    try:
        return loaded.predict_columns(columns)
    except NoAnswerError as error:
        raise FailedModelError(str(error), code=error.code) from error.__cause__

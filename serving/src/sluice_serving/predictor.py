"""The package's predictor, with the errors of a server."""

from typing import Any

import pandas as pd
from sluice_ledger.records import Target
from sluice_package import predictor
from sluice_package.contract import Contract
from sluice_package.model_loader import UnusableModelError
from sluice_package.package import ModelPackage
from sluice_package.portable.session_inputs import Columns
from sluice_package.predictor import BasePredictor, NoAnswerError, Predictions, predict_is_argmax
from typing_extensions import override

from sluice_serving.errors import FailedModelError, RefusedPackageError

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
        """Find out what the model can say.

        Raises:
            RefusedPackageError: It has other classes than the contract, or none, or cannot predict.
        """
        try:
            super().__init__(model, contract)
        except UnusableModelError as unusable:
            raise RefusedPackageError(str(unusable), code=unusable.code) from unusable.__cause__
        self._contract = contract

    def build_target(self, deployment: str, revision: str) -> Target:
        """See `build_target`."""
        return build_target(self, self._contract, deployment, revision)

    @override
    def predict(self, frame: pd.DataFrame) -> Predictions:
        """What the model says.

        Raises:
            FailedModelError: It raised, or returned something that is no answer.
        """
        try:
            return super().predict(frame)
        except NoAnswerError as failed:
            raise FailedModelError(str(failed), code=failed.code) from failed.__cause__


def load_predictor(package: ModelPackage, *, compiled: bool) -> BasePredictor:
    """The compiled model where there is one and it is wanted, else the original.

    Raises:
        RefusedPackageError: The original is needed, and cannot run here.
    """
    try:
        return predictor.load_predictor(package, compiled=compiled)
    except UnusableModelError as unusable:
        raise RefusedPackageError(str(unusable), code=unusable.code) from unusable.__cause__


def build_target(
    loaded: BasePredictor, contract: Contract, deployment: str, revision: str
) -> Target:
    """What the ledger must know to read the labels of a revision."""
    return Target(
        deployment=deployment,
        revision=revision,
        classes=contract.classes,
        are_texts=loaded.has_text_classes,
    )


def predict_columns(loaded: BasePredictor, columns: Columns) -> Predictions:
    """What the model says; the original gets a copy, for it may change its input.

    Raises:
        FailedModelError: It raised, or returned something that is no answer.
    """
    if loaded.engine == "original":
        columns = {name: values.copy() for name, values in columns.items()}
    try:
        return loaded.predict_columns(columns)
    except NoAnswerError as failed:
        raise FailedModelError(str(failed), code=failed.code) from failed.__cause__

"""The package's predictor, with the errors of a server and what the ledger must know of it."""

from typing import Any

import pandas as pd
from sluice_ledger.records import Target
from sluice_package import predictor
from sluice_package.contract import Contract
from sluice_package.model_loader import UnusableModelError
from sluice_package.predictor import NoAnswerError, Predictions, predict_is_argmax
from typing_extensions import override

from sluice_serving.errors import FailedModelError, RefusedPackageError

__all__ = ["Predictions", "Predictor", "predict_is_argmax"]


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
            raise RefusedPackageError(str(unusable)) from unusable.__cause__
        self._class_texts = contract.classes

    def build_target(self, deployment: str, revision: str) -> Target:
        """What the ledger must know to read the labels of this revision."""
        return Target(
            deployment=deployment,
            revision=revision,
            classes=self._class_texts,
            are_texts=self.has_text_classes,
        )

    @override
    def predict(self, frame: pd.DataFrame) -> Predictions:
        """What the model says.

        Raises:
            FailedModelError: It raised, or returned something that is no answer.
        """
        try:
            return super().predict(frame)
        except NoAnswerError as failed:
            raise FailedModelError(str(failed)) from failed.__cause__

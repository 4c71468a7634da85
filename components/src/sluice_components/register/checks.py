"""What a package must have before it may be registered; each check says why it is needed."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml
from sluice_package.errors import PackageError
from sluice_package.layout import CARD, METRICS, MODEL, PROFILE
from sluice_package.package import ModelPackage

from sluice_components.errors import AcceptanceError, RegistrationError
from sluice_components.evaluation_report import Evaluation
from sluice_components.serving_report import ServingReport


def open_complete_package(folder: Path) -> ModelPackage:
    """The package, if nothing is missing from it.

    Raises:
        RegistrationError: It is no package, was changed, or lacks signature, profile or card.
    """
    try:
        package = ModelPackage.open(folder)
        for check in CHECKS:
            check(package)
    except PackageError as wrong:
        raise RegistrationError(f"{folder}: not registered: {wrong}", code=wrong.code) from wrong
    return package


def require_accepted(found: Evaluation, report: Path | None = None) -> None:
    """A model that failed a rule is not offered to anybody.

    Raises:
        AcceptanceError: Naming every rule that is not met.
    """
    if found.accepted:
        return
    where = f" (report: {report})" if report is not None else ""
    raise AcceptanceError(
        f"not registered: {'; '.join(found.refusals)}{where}; improve the model, or "
        "change the rule in the project file, and train again",
        code="AcceptanceFailed",
    )


def require_serving_report(package: ModelPackage, serving: ServingReport | None) -> None:
    """A project that asks for a serving test gets no version without one.

    Raises:
        RegistrationError: There is no report, or it is of another package.
    """
    is_asked = "serving_test" in package.lineage["parameters"].get("values", {})
    if is_asked and (serving is None or serving.digest != package.digest):
        raise RegistrationError(
            f"{package.folder}: not registered: its project has `serving_test`, but this package "
            "was not tested; hand the report of the step `serving-test` to `register`",
            code="MissingServingTest",
        )


def require_serving_accepted(serving: ServingReport) -> None:
    """The served package has kept every demand.

    Raises:
        AcceptanceError: Naming each demand that is not met, and what was measured.
    """
    if serving.refusals:
        raise AcceptanceError(
            f"not registered: {'; '.join(serving.refusals)}; change the model, or `acceptance` or "
            "`serving_test` in the project file; if the machine was busy, train again",
            code="ServingTestFailed",
        )


def read_evaluation(package: ModelPackage) -> Evaluation:
    """What evaluation found, as it was sealed."""
    findings = dict(package.metrics)
    findings.pop("accepted", None)  # follows from the rest
    return Evaluation.model_validate(findings)


def require_signature(package: ModelPackage) -> None:
    """Without a signature MLflow and its servers check no input."""
    described: dict[str, Any] = yaml.safe_load(package.read(MODEL)) or {}
    signature = described.get("signature") or {}
    if not (signature.get("inputs") and signature.get("outputs")):
        raise RegistrationError(
            f"{package.folder}: not registered: {MODEL} has no signature for inputs and outputs; "
            "save the model with one (the stage `package` does), then seal it again",
            code="MissingSignature",
        )


def require_profile(package: ModelPackage) -> None:
    """Without a profile nobody can say later that the inputs have drifted."""
    _require_file(package, PROFILE, "the profile of the training data")
    if package.profile.rows == 0:
        raise RegistrationError(
            f"{package.folder}: not registered: {PROFILE} is of no rows; profile the training data",
            code="EmptyProfile",
        )


def require_card(package: ModelPackage) -> None:
    """Without a card nobody knows what the model is for."""
    _require_file(package, CARD, "the model card")


def require_evaluation(package: ModelPackage) -> None:
    """Without findings nobody knows whether it may be registered."""
    _require_file(package, METRICS, "what evaluation found")


def _require_file(package: ModelPackage, path: str, what: str) -> None:
    if path not in package.manifest.files:
        raise RegistrationError(
            f"{package.folder}: not registered: {path} is missing, {what}; package the model again",
            code="MissingPackageFile",
        )


CHECKS: tuple[Callable[[ModelPackage], None], ...] = (
    require_signature,
    require_profile,
    require_card,
    require_evaluation,
)
"""In this order; the first that is not met is named."""

"""Checks that a package must pass before it is registered."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml
from sluice_base.text import Phrase, Text
from sluice_core.yaml_loader import load_yaml
from sluice_package.errors import PackageError
from sluice_package.layout import CARD, METRICS, MODEL, PROFILE
from sluice_package.package import ModelPackage

from sluice_components.errors import AcceptanceError, RegistrationError
from sluice_components.evaluation_report import OUTLIER_CHECK, Evaluation
from sluice_components.serving_report import ServingReport


def open_complete_package(folder: Path) -> ModelPackage:
    """Open a package and check that it is complete.

    Raises:
        RegistrationError: The directory is not a package, was modified, or lacks a signature,
            profile or model card.
    """
    try:
        package = ModelPackage.open(folder)
        for check in CHECKS:
            check(package)
    except PackageError as error:
        raise RegistrationError.wrap(error, f"{folder}: not registered: ") from error
    return package


def require_accepted(found: Evaluation, report: Path | None = None) -> None:
    """Reject a model that failed an acceptance rule.

    Raises:
        AcceptanceError: The message lists every failed rule.
    """
    if found.accepted:
        return
    where = f" (report: {report})" if report is not None else ""
    remedy = next(
        (one.reason for one in found.checks if one.name == OUTLIER_CHECK),
        Text(
            "improve the model, or change the {}",
            Phrase(cli="rule in the project file", python="rule in `config` or the project file"),
        ),
    )
    raise AcceptanceError(
        f"not registered: {'; '.join(found.refusals)}{where}",
        hint=remedy + ", and train again",
        code="AcceptanceFailed",
    )


def require_serving_report(package: ModelPackage, serving: ServingReport | None) -> None:
    """Require a serving test report if the project configures a serving test.

    Raises:
        RegistrationError: The report is missing or belongs to another package.
    """
    is_asked = "serving_test" in package.lineage["parameters"].get("values", {})
    if is_asked and (serving is None or serving.digest != package.digest):
        raise RegistrationError(
            f"{package.folder}: not registered: its project has `serving_test`, but this package"
            " was not tested",
            hint="pass the report of the `serving-test` step to `register`",
            code="MissingServingTest",
        )


def require_serving_accepted(serving: ServingReport) -> None:
    """Reject a package that failed its serving test.

    Raises:
        AcceptanceError: The message lists each failed rule and the measured value.
    """
    if serving.refusals:
        raise AcceptanceError(
            f"not registered: {'; '.join(serving.refusals)}",
            hint="change the model, or `acceptance` or `serving_test` in the project file; if the"
            " machine was busy, train again",
            code="ServingTestFailed",
        )


def read_evaluation(package: ModelPackage) -> Evaluation:
    """Return the evaluation results sealed in the package."""
    findings = dict(package.metrics)
    findings.pop("accepted", None)  # derived from the other fields
    return Evaluation.model_validate(findings)


def require_signature(package: ModelPackage) -> None:
    """Require a signature, without which MLflow and its servers do not validate inputs."""
    try:
        described: dict[str, Any] = load_yaml(package.read(MODEL).decode()) or {}
    except (yaml.YAMLError, UnicodeDecodeError) as error:
        raise RegistrationError(
            f"{package.folder}: not registered: {MODEL}: {' '.join(str(error).split())}",
            code="InvalidYaml",
        ) from error
    signature = described.get("signature") or {}
    if not (signature.get("inputs") and signature.get("outputs")):
        raise RegistrationError(
            f"{package.folder}: not registered: {MODEL} has no signature for inputs and outputs",
            hint="save the model with one (as the `package` step does), then seal it again",
            code="MissingSignature",
        )


def require_profile(package: ModelPackage) -> None:
    """Require a profile of the training data, which drift detection needs."""
    _require_file(package, PROFILE, "the profile of the training data")
    if package.profile.rows == 0:
        raise RegistrationError(
            f"{package.folder}: not registered: {PROFILE} has no rows",
            hint="profile the training data",
            code="EmptyProfile",
        )


def require_card(package: ModelPackage) -> None:
    """Require a model card, which documents the model's purpose."""
    _require_file(package, CARD, "the model card")


def require_evaluation(package: ModelPackage) -> None:
    """Require evaluation results, which decide whether the model may be registered."""
    _require_file(package, METRICS, "the evaluation results")


def _require_file(package: ModelPackage, path: str, what: str) -> None:
    if path not in package.manifest.files:
        raise RegistrationError(
            f"{package.folder}: not registered: {path} ({what}) is missing",
            hint="package the model again",
            code="MissingPackageFile",
        )


CHECKS: tuple[Callable[[ModelPackage], None], ...] = (
    require_signature,
    require_profile,
    require_card,
    require_evaluation,
)
"""The checks in order. The first failure is reported."""

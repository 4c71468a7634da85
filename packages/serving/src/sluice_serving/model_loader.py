"""Wraps the package's model loader so that it raises serving errors."""

from typing import Any

from sluice_package import model_loader
from sluice_package.model_loader import UnusableModelError, format_exception, format_versions
from sluice_package.package import ModelPackage

from sluice_serving.errors import RefusedPackageError

__all__ = ["format_exception", "format_versions", "load_model"]


def load_model(package: ModelPackage) -> Any:
    """Unpickle the model of an opened, and therefore verified, package.

    Raises:
        RefusedPackageError: The model is not a scikit-learn pickle, or unpickling fails.
        DifferentContentError: A file changed since the package was opened.
    """
    try:
        return model_loader.load_model(package)
    except UnusableModelError as error:
        raise RefusedPackageError(str(error), code=error.code) from error.__cause__

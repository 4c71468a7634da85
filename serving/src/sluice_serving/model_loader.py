"""The package's loader, with the errors of a server."""

from typing import Any

from sluice_package import model_loader
from sluice_package.model_loader import UnusableModelError, format_exception, format_versions
from sluice_package.package import ModelPackage

from sluice_serving.errors import RefusedPackageError

__all__ = ["format_exception", "format_versions", "load_model"]


def load_model(package: ModelPackage) -> Any:
    """The unpickled model of a package that was opened, and so verified.

    Raises:
        RefusedPackageError: It is no pickled scikit-learn model, or unpickling it fails here.
        DifferentContentError: A file changed since the package was opened.
    """
    try:
        return model_loader.load_model(package)
    except UnusableModelError as unusable:
        raise RefusedPackageError(str(unusable), code=unusable.code) from unusable.__cause__

"""An edge bundle of Sluice: a model that answers with ONNX Runtime and numpy alone."""

from sluice_package.portable.problems import InvalidInputError
from sluice_package.portable.session import SessionError

from .checksums import DamagedBundleError
from .model import Model, predict

__all__ = ["DamagedBundleError", "InvalidInputError", "Model", "SessionError", "predict"]

"""Fetches a model's files and detects its storage format.

Source: MLflow 3.17, `save_model` and `_load_pyfunc` of each flavour
"""

import json
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import onnx
import yaml
from sluice_base.masking import hide_passwords
from sluice_base.text import Text
from sluice_core.yaml_loader import load_yaml
from sluice_package.imported.description import Format, Storage
from sluice_package.layout import CONTRACT, MODEL, SERVER_SETTINGS
from sluice_package.model_loader import format_exception

from sluice_components import registry
from sluice_components.credentials import strip_login
from sluice_components.imported.lightgbm_file import check_lightgbm_file
from sluice_components.imported.request import ModelImportError
from sluice_components.imported.xgboost_file import check_xgboost_file
from sluice_components.model_source import REFERENCES, download
from sluice_components.registry_address import TRACKING_URI, find_local_path, sqlite_file

_FORMATS: Final = {
    **dict.fromkeys((".pkl", ".pickle", ".joblib"), Format.PICKLE),
    **dict.fromkeys((".json", ".ubj", ".xgb"), Format.XGBOOST),
    **dict.fromkeys((".txt", ".lgb"), Format.LIGHTGBM),
    **dict.fromkeys((".cbm", ".cb"), Format.CATBOOST),
    ".onnx": Format.ONNX,
}
_LEFT_OUT: Final = ("__pycache__", "registered_model_meta", "*input_example.json", SERVER_SETTINGS)
"""Files not copied: those that vary between copies, hold raw rows, or look like another model."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredModel:
    """What is known about a model from its files, before it is loaded."""

    storage: Storage
    signature: tuple[dict[str, Any], ...] = ()
    """MLflow's description of each input."""


def copy_model(path: Path, to: Path) -> StoredModel:
    """Copy a model file, or the folder of an MLflow model, to a new folder."""
    path = path.parent if path.name == MODEL else path
    stored = _describe_folder(path) if path.is_dir() else _describe_file(path)
    if stored.storage.format is Format.XGBOOST:
        check_xgboost_file(path / stored.storage.path if path.is_dir() else path)
    if stored.storage.format is Format.LIGHTGBM:
        check_lightgbm_file(path / stored.storage.path if path.is_dir() else path)
    if stored.storage.format is Format.ONNX:
        _copy_onnx(path / stored.storage.path if path.is_dir() else path, to / stored.storage.path)
    elif path.is_dir():
        ignore = shutil.ignore_patterns(*_LEFT_OUT)
        shutil.copytree(path, to, ignore=ignore, copy_function=shutil.copyfile)
    else:
        to.mkdir()
        shutil.copyfile(path, to / stored.storage.path)
    return stored


def _copy_onnx(path: Path, to: Path) -> None:
    """Copy an ONNX model as one file, including tensors that MLflow or PyTorch saved externally."""
    try:
        content = onnx.load(path).SerializeToString(deterministic=True)
    except Exception as error:  # protobuf and ONNX have their own exception types
        raise ModelImportError(
            f"cannot be loaded as ONNX: {format_exception(error)}",
            hint="save the model again",
            code="ModelLoadFailed",
        ) from error
    to.parent.mkdir(parents=True)
    to.write_bytes(content)


def _describe_file(path: Path) -> StoredModel:
    suffix = path.suffix.lower()
    if suffix not in _FORMATS:
        raise ModelImportError(
            "unknown model format",
            hint="pass the folder of an MLflow model, or a file that ends in"
            f" {', '.join(_FORMATS)}",
            code="UnknownModelFormat",
        )
    if not path.stat().st_size:
        raise ModelImportError("the file is empty", hint="save the model again", code="EmptyFile")
    return StoredModel(storage=Storage(format=_FORMATS[suffix], path=f"model{suffix}"))


def _describe_folder(folder: Path) -> StoredModel:
    if (folder / CONTRACT).is_file():
        raise ModelImportError(
            "this is already a Sluice package",
            hint="use it directly in a ModelDeployment",
            code="AlreadyPackaged",
        )
    if not (folder / MODEL).is_file():
        raise ModelImportError(
            f"the folder has no {MODEL} file",
            hint="pass the folder of an MLflow model, or a model file",
            code="MissingModelFile",
        )
    try:
        document = load_yaml((folder / MODEL).read_text(encoding="utf-8"))
        stated, flavours = document.get("signature") or {}, document["flavors"]
        signature = tuple(json.loads(stated.get("inputs") or "[]"))
        if "xgboost" in flavours and json.loads(stated.get("params") or "[]"):
            del flavours["xgboost"]  # only its pyfunc applies defaults such as `iteration_range`
        storage = _choose_flavour(flavours)
    except (
        yaml.YAMLError,
        AttributeError,
        KeyError,
        TypeError,
        ValueError,
        RecursionError,
    ) as error:
        raise ModelImportError(
            f"its {MODEL} file cannot be read: {format_exception(error)}",
            hint="save the model again",
            code="InvalidModelMetadata",
        ) from error
    for named in map(Path, (storage.path, storage.code)):
        if named.is_absolute() or ".." in named.parts or not (folder / named).exists():
            raise ModelImportError(
                f"its {MODEL} file refers to {named}, which is not in the folder",
                hint="save the model again",
                code="MissingModelFile",
            )
    return StoredModel(storage=storage, signature=signature)


def _choose_flavour(flavours: dict[str, Any]) -> Storage:
    """Prefer the native flavour, which gives probabilities and is served without MLflow."""
    known = ("sklearn", "xgboost", "lightgbm", "onnx", "python_function")
    name = next((name for name in known if name in flavours), None)
    if name is None:
        raise ModelImportError(
            f"the model has no supported MLflow flavour (found {', '.join(flavours)})",
            hint=f"save it with one of {', '.join(known)}",
            code="UnsupportedFlavor",
        )
    flavour = flavours[name]
    code = flavour.get("code") or ""
    if flavours.get("catboost", {}).get("save_format") == "cbm":
        return Storage(format=Format.CATBOOST, path=flavours["catboost"]["data"])
    if "statsmodels" in flavours:
        return Storage(format=Format.PICKLE, path=flavours["statsmodels"]["data"], code=code)
    if name == "python_function":
        return Storage(format=Format.PYFUNC, path=".", code=code)
    if name == "onnx":
        return Storage(format=Format.ONNX, path=flavour["data"])
    is_booster = flavour.get("model_class", "Booster").endswith("Booster")
    if name == "xgboost" or (name == "lightgbm" and is_booster):
        return Storage(format=Format(name), path=flavour["data"])
    return Storage(
        format=Format.SKOPS if flavour.get("serialization_format") == "skops" else Format.PICKLE,
        path=flavour["pickled_model" if name == "sklearn" else "data"],
        code=code,
        trusted_types=flavour.get("skops_trusted_types") or (),
    )


def download_model(uri: str, tracking_uri: str, downloads: Path) -> tuple[Path, str]:
    """Return the model's local path and its lineage name, without alias, login or directory."""
    if (path := find_local_path(uri)) is not None:
        if not path.exists():
            raise ModelImportError(
                "no such file or folder", hint=Text("check {--from}"), code="FileNotFound"
            )
        return path, path.resolve().name
    client = _connect(tracking_uri) if uri.startswith(REFERENCES) else None
    try:
        if uri.startswith("models:"):
            uri = _pin_version(client, uri)
        return download(uri, tracking_uri, downloads), strip_login(uri)
    except Exception as error:  # each store's client has its own exception types
        where = f" from {tracking_uri}" if client else ""
        raise ModelImportError(
            hide_passwords(f"cannot be downloaded{where}: {error}"),
            hint=Text("check {--from} and {--registry}"),
            code="DownloadFailed",
        ) from error


def _pin_version(client: object, uri: str) -> str:
    """Replace an alias or a stage with the number of its version."""
    from mlflow.store.artifact.utils.models import get_model_name_and_version  # noqa: PLC0415

    with registry.require_aliases(uri):
        return "models:/" + "/".join(map(str, get_model_name_and_version(client, uri)))


def _connect(tracking_uri: str) -> object:
    store = sqlite_file(tracking_uri)
    if store is not None and not store.exists():
        raise ModelImportError(
            f"no model registry found at {store}",
            hint=Text("specify one with {--registry} or {}", TRACKING_URI),
            code="RegistryNotFound",
        )
    return registry.connect(tracking_uri)

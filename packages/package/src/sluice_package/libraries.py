"""Compares the library versions that a model was packaged with to the installed ones."""

import platform
import re
from collections.abc import Iterable, Mapping
from importlib.metadata import PackageNotFoundError, version
from typing import Final

from sluice_package.layout import REQUIREMENTS
from sluice_package.package import ModelPackage

PYTHON: Final = "python"
_PIN: Final = re.compile(r"(\w[\w.-]*)(?:\[.*])?==([\w.+!]+)")


def parse_pins(requirements: Iterable[str]) -> dict[str, str]:
    """Return the version of each requirement of the form `name==version`."""
    return {normalize_name(pin[1]): pin[2] for pin in map(_PIN.match, requirements) if pin}


def find_version(name: str) -> str | None:
    """Return the version of Python or of a library, or None if it is not installed."""
    try:
        return platform.python_version() if name == PYTHON else version(name)
    except PackageNotFoundError:
        return None


def list_changes(
    package: ModelPackage,
    installed: Mapping[str, str] | None = None,
    indirect: Mapping[str, str] | None = None,
) -> list[str]:
    """Describe each library whose version has changed, such as `pandas 2.3.3 (now 3.1.1)`.

    A library that is not installed is omitted, because a model that loads does not need it.

    Args:
        package: The package.
        installed: The versions in the model's environment. Defaults to those of this process.
        indirect: The original versions of libraries that the package does not pin.
    """
    others = {normalize_name(name): one for name, one in (installed or {}).items()}
    find = find_version if installed is None else others.get
    changes = []
    for name, before in sorted({**(indirect or {}), **_read_versions(package)}.items()):
        # XGBoost is distributed under two names.
        now = find(name) or find(name.removesuffix("-cpu")) or find(f"{name}-cpu") or before
        compared = slice(2 if name == PYTHON else None)
        if now.split(".")[compared] != before.split(".")[compared]:
            changes.append(f"{name} {before} (now {now})")
    return changes


def _read_versions(package: ModelPackage) -> dict[str, str]:
    content = package.read(REQUIREMENTS) if REQUIREMENTS in package.manifest.files else b""
    versions = parse_pins(content.decode(errors="replace").splitlines())
    if not package.is_imported:  # MLflow pins itself, but does not load a trained model
        versions.pop("mlflow", None)
    environment = package.lineage.get("environment")
    if isinstance(environment, dict) and isinstance(environment.get(PYTHON), str):
        versions[PYTHON] = environment[PYTHON]
    return versions


def normalize_name(name: str) -> str:
    """Return the name by which a package index identifies a library."""
    return re.sub(r"[-_.]+", "-", name).lower()

"""Computes the dependencies of the all-in-one wheel from those of its units."""

import tomllib
from pathlib import Path
from typing import Any

from hatchling.metadata.plugin.interface import MetadataHookInterface

UNITS = (
    "package",
    "ledger",
    "kube",
    "core",
    "operator",
    "components",
    "pipelines",
    "monitor",
    "serving",
    "client",
    "sdk",
    "cli",
)
LEFT_TO_USERS = ("lightgbm", "xgboost")
"""Extras that stay optional, so that a user with a GPU build of XGBoost gets no second copy."""


class UnitRequirements(MetadataHookInterface):
    """Reads the requirements of each unit, extras included."""

    def update(self, metadata: dict[str, Any]) -> None:
        """Fill in the dependencies."""
        checkout = Path(self.root).parent
        metadata["dependencies"] = requirements(checkout)
        extras = read_project(checkout, "components")["optional-dependencies"]
        metadata["optional-dependencies"] = {name: extras[name] for name in LEFT_TO_USERS}


def requirements(checkout: Path) -> list[str]:
    """Return the third-party requirements of all units, without duplicates."""
    found: set[str] = set()
    for unit in UNITS:
        project = read_project(checkout, unit)
        extras = project.get("optional-dependencies", {}).items()
        included = [needed for name, needed in extras if name not in LEFT_TO_USERS]
        for needed in (project.get("dependencies", ()), *included):
            found.update(one for one in needed if not one.startswith("sluice-"))
    return sorted(found)


def read_project(checkout: Path, unit: str) -> dict[str, Any]:
    """Return the `project` table of a unit's pyproject.toml."""
    file = checkout / unit / "pyproject.toml"
    project: dict[str, Any] = tomllib.loads(file.read_text())["project"]
    return project

"""Installs actionlint and GitLab's published schema into a cache outside Sluice's environment."""

import hashlib
import json
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from support.spark.install import CACHE, UV, install_once, install_with_conda

ACTIONLINT = "1.7.12"
REQUIREMENTS = Path(__file__).with_name("requirements.txt")
_CACHE = CACHE.with_name("ci")


def find_actionlint() -> Path:
    """Return actionlint from conda-forge or, without micromamba, from PATH."""
    if shutil.which("micromamba"):
        package = f"actionlint={ACTIONLINT}"
        folder = install_once(_CACHE / ACTIONLINT, lambda to: install_with_conda(to, package))
        return folder / "bin" / "actionlint"
    if found := shutil.which("actionlint"):
        return Path(found)
    raise RuntimeError("Checking workflows needs actionlint: put it or `micromamba` in PATH")


def read_gitlab_schema() -> Any:
    """Return the schema of `.gitlab-ci.yml`, of which check-jsonschema has a copy."""
    key = hashlib.sha256(REQUIREMENTS.read_bytes()).hexdigest()[:12]
    folder = install_once(_CACHE / f"schemas-{key}", _install_schemas)
    return json.loads(next(folder.rglob("gitlab-ci.json")).read_bytes())


def _install_schemas(folder: Path) -> None:
    options = ["--quiet", "--no-config", "--no-deps", "--require-hashes"]
    places = ["--python", sys.executable, "--target", str(folder), "-r", str(REQUIREMENTS)]
    subprocess.run([str(UV), "pip", "install", *options, *places], check=True)

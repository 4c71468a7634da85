"""Provides the libraries that a package pins, on this machine or in an image."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from sluice_base.text import Text
from sluice_base.version import VERSION
from sluice_package.environment.build import build_environment
from sluice_package.environment.requirements import Requirements
from sluice_package.environment.store import STORE_VARIABLE, record_interpreter
from sluice_package.errors import PackageError
from sluice_package.trial import try_environment

from sluice.services.messages.notices import inform
from sluice.services.packages.loading import open_package
from sluice.services.predict.settings import ModelSettings

_HEADER: Final = "# Written by `sluice environment image`."
_DOCKERFILE: Final = """\
{header}
# For batches, backtests and retraining, build it again from sluice-components.
ARG BASE_IMAGE=sluice-serving:{version}
FROM ${{BASE_IMAGE}}
USER 0
ARG PIP_INDEX_URL
ARG UV_DEFAULT_INDEX
# Where a build such as torch==2.5.1+cpu comes from. Without these, the public build is installed.
ARG UV_INDEX
ARG UV_INDEX_STRATEGY
ARG UV_TORCH_BACKEND
# A page, or a folder in the base image, with wheels that no index has.
ARG UV_FIND_LINKS
ARG UV_PYTHON_INSTALL_MIRROR
# Without this, uv ignores the certificate authorities that were added to the base image.
ARG SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt
ARG UV_COMPILE_BYTECODE=1
ARG UV_NO_CACHE=1
ARG UV_PYTHON_INSTALL_DIR=/opt/environments/python
ENV {variable}=/opt/environments
RUN pip install --quiet --no-cache-dir uv==0.14.1
{steps}USER 65532:65532
"""
_STEP: Final = """\
COPY {0.name}.txt /opt/environments/
RUN /opt/sluice/bin/python -m sluice_package.environment.build {0.python} \
/opt/environments/{0.name}.txt
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Environment:
    """An environment in which a model has passed its checks."""

    model: str
    name: str
    python: str
    requirements: list[str]


def create_environment(settings: ModelSettings, python: Path | None) -> Environment:
    """Build the model's environment, or use an interpreter. A failure changes nothing."""
    with open_package(settings) as (uri, package):
        requirements, test = Requirements.read(package), partial(try_environment, package)
        pins = requirements.text.split()
        inform(f"{uri} requires Python {requirements.python} with {', '.join(pins)}")
        if python:
            python = record_interpreter(requirements, python, test)
        else:
            python = build_environment(requirements, test)
    return Environment(model=uri, name=requirements.name, python=str(python), requirements=pins)


def write_build_context(models: Sequence[ModelSettings], to: Path) -> dict[str, str]:
    """Write a Dockerfile with the models' environments, and return the name of each model's.

    The context contains only versions, so an administrator can review it without running a model.
    """
    dockerfile = to / "Dockerfile"
    is_ours = dockerfile.is_file() and dockerfile.read_bytes().startswith(_HEADER.encode())
    if to.exists() and any(to.iterdir()) and not is_ours:
        raise PackageError(
            f"{to}: the folder is not empty",
            hint=Text("choose a new one with {--to}"),
            code="FolderNotEmpty",
        )
    found = {}
    for model in models:
        with open_package(model) as (uri, package):
            found[uri] = Requirements.read(package)
    distinct = {one.name: one for one in found.values()}
    to.mkdir(parents=True, exist_ok=True)
    for name, one in distinct.items():
        (to / f"{name}.txt").write_text(one.text, "utf-8")
    steps = "".join(map(_STEP.format, distinct.values()))
    text = _DOCKERFILE.format(header=_HEADER, version=VERSION, variable=STORE_VARIABLE, steps=steps)
    dockerfile.write_text(text, "utf-8")
    return {uri: one.name for uri, one in found.items()}

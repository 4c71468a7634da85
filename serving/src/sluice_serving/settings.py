"""What a model server must be told, beyond what MLServer itself asks for.

Three voices, the first that speaks wins: `parameters.extra` of `model-settings.json`, the
environment of the process, and the name under which the model is served.

Seldon Core 2 loads a Model `churn-4f2a91c3` under the name `churn-4f2a91c3_1`: its own name, and
the number of its version. Seldon Core 1 gives each predictor pods of its own and says who they are
by environment variables.

Source: Seldon Core v2.6.0, scheduler/pkg/agent; Seldon Core v1.17.1,
operator/controllers/seldondeployment_controller.go and seldondeployment_prepackaged_servers.go.
"""

import json
import multiprocessing
import re
from collections.abc import Mapping
from enum import StrEnum
from typing import Any, Self

from pydantic import BaseModel, ConfigDict, Field, ValidationError, model_validator

from sluice_serving.errors import SettingsError

PARAMETERS = "PREDICTIVE_UNIT_PARAMETERS"
"""Where Seldon Core 1 puts the `parameters` of a graph node, as a JSON list."""
_VARIABLES = {
    "SELDON_DEPLOYMENT_ID": "deployment",
    "PREDICTOR_ID": "revision",
    "SLUICE_DEPLOYMENT": "deployment",
    "SLUICE_REVISION": "revision",
    "SLUICE_LEDGER": "ledger",
    "SLUICE_SPOOL": "spool",
    "SLUICE_LINGER_SECONDS": "linger_seconds",
    "SLUICE_COMPILED": "compiled",
    "SLUICE_TIMEOUT_SECONDS": "timeout_seconds",
}
"""Later ones win."""
_MODEL_URI = "model_uri"
"""The one of them that is for the launcher, not for the runtime."""
_VERSION = re.compile(r"_\d+$")
_REVISION = re.compile(r"(?P<deployment>.+)-[0-9a-f]{8}")


def parse_model_name(name: str) -> dict[str, str]:
    """Deployment and revision by the name that the operator gives to models.

    A model named as no revision stands for its deployment, which then is all that is known of it.
    """
    revision = _VERSION.sub("", name)
    if not revision:
        return {}
    match = _REVISION.fullmatch(revision)
    return {"deployment": match["deployment"] if match else revision, "revision": revision}


def read_environment(environ: Mapping[str, str]) -> dict[str, str]:
    """Settings by environment variables, empty ones say nothing, and by Seldon's parameters.

    Raises:
        SettingsError: The parameters are not the JSON list that Seldon Core 1 writes.
    """
    stated = {field: environ[name] for name, field in _VARIABLES.items() if environ.get(name)}
    return stated | _parse_parameters(environ.get(PARAMETERS) or "[]")


def is_under_seldon_v1(environ: Mapping[str, str]) -> bool:
    """Whether this is a Pod of a SeldonDeployment."""
    return bool(environ.get("SELDON_DEPLOYMENT_ID"))


def _parse_parameters(text: str) -> dict[str, str]:
    try:
        given = {item["name"]: str(item["value"]) for item in json.loads(text)}
        return {name: value for name, value in given.items() if name != _MODEL_URI}
    except (ValueError, TypeError, KeyError) as wrong:
        raise SettingsError(
            f"{PARAMETERS} is {text!r}, not a JSON list of objects with name and value",
            code="InvalidParameters",
        ) from wrong


class OnRefusedPackage(StrEnum):
    """What loading does with a package that must not be served."""

    FAIL = "fail"
    """Loading fails with the reason: for engines that load models by request, as Seldon does."""
    STAY = "stay"
    """The model stays, not ready, and its metadata say why: for those who start it and then ask."""


class RuntimeSettings(BaseModel):
    """`parameters.extra` of `model-settings.json`."""

    model_config = ConfigDict(frozen=True, extra="forbid", use_attribute_docstrings=True)

    deployment: str = Field(min_length=1)
    revision: str = Field(min_length=1)
    digest: str = Field(default="", pattern=r"^(sha256:[0-9a-f]{64})?$")
    """The only package that may be served; empty for any that is as its own manifest says."""
    ledger: str = ""
    """URL of the ledger; empty to record no predictions."""
    spool: str = ""
    """Folder for predictions on their way to the ledger; each ledger needs one."""
    linger_seconds: float = Field(default=0.0, ge=0, le=86_400)
    """How long a process that ends waits for the ledger to take what is in the spool."""
    mirrored: bool = False
    """Whether every request is a copy whose answer is dropped: where copies bear no mark."""
    refusal: OnRefusedPackage = OnRefusedPackage.FAIL
    compiled: bool = True
    """Whether a compiled model serves where the package has one; false forces the original."""
    timeout_seconds: float = Field(default=10.0, gt=0, le=86_400)
    """How long a call of the model may take, for each 10,000 rows."""

    @property
    def records_predictions(self) -> bool:
        """Whether predictions go to a ledger."""
        return bool(self.ledger)

    @model_validator(mode="after")
    def _a_ledger_has_a_spool(self) -> Self:
        if self.ledger and not self.spool:
            raise ValueError(
                "ledger is set but spool is not, so nothing would be recorded; name a folder for "
                "the spool (or set SLUICE_SPOOL), or leave the ledger out"
            )
        return self


def load_settings(
    extra: Mapping[str, Any], name: str = "", environ: Mapping[str, str] | None = None
) -> RuntimeSettings:
    """The settings of a model with this name and `parameters.extra`.

    Raises:
        SettingsError: A field is missing, unknown or wrong.
    """
    told = parse_model_name(name) | read_environment(environ or {}) | dict(extra)
    try:
        return RuntimeSettings.model_validate(told)
    except ValidationError as wrong:
        problems = "; ".join(
            f"{'.'.join(str(part) for part in error['loc'])}: {error['msg']}".removeprefix(": ")
            for error in wrong.errors()
        )
        raise SettingsError(
            f"model-settings.json: parameters.extra: {problems}", code="InvalidSettings"
        ) from wrong


def read_on_refused_package(extra: Mapping[str, Any]) -> OnRefusedPackage:
    """What to do with a refused package, even if other settings are what it is refused for."""
    stays = extra.get("refusal") == OnRefusedPackage.STAY
    return OnRefusedPackage.STAY if stays else OnRefusedPackage.FAIL


def check_mlserver_settings(max_batch_size: int) -> None:
    """Refuse settings of MLServer under which answers could not be recorded by request.

    Metrics and queue belong to one process, so there are no workers; a batch of MLServer has one id
    for many requests, so there are no batches.

    Raises:
        SettingsError: MLServer batches requests, or runs this model in a worker process.
    """
    if max_batch_size > 1:
        raise SettingsError(
            f"model-settings.json: max_batch_size is {max_batch_size}; leave it out, for a batch "
            "of requests loses their ids",
            code="BatchingUnsupported",
        )
    if multiprocessing.parent_process() is not None:
        raise SettingsError(
            "settings.json: parallel_workers is not 0 (MLServer's default is 1); set it to 0 and "
            "run more server processes for more throughput",
            code="ParallelWorkersUnsupported",
        )

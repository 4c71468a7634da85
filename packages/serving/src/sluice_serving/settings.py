"""Settings of the serving runtime, in addition to those of its server.

The sources, in order of precedence, are `parameters.extra` of `model-settings.json`, the process
environment, and the name under which the model is served.

Seldon Core 2 appends a version number, so it loads the Model `churn-4f2a91c3` as
`churn-4f2a91c3_1`. Seldon Core 1 gives each predictor its own Pods and identifies them through
environment variables.

Source: Seldon Core v2.6.0, scheduler/pkg/agent; Seldon Core v1.17.1,
operator/controllers/seldondeployment_controller.go and seldondeployment_prepackaged_servers.go.
"""

import json
import multiprocessing
import re
from collections.abc import Mapping
from enum import StrEnum
from typing import Any, Self

from pydantic import BaseModel, ByteSize, ConfigDict, Field, ValidationError, model_validator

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
    "SLUICE_SPOOL_SIZE": "spool_size",
    "SLUICE_LINGER_SECONDS": "linger_seconds",
    "SLUICE_COMPILED": "compiled",
    "SLUICE_TIMEOUT_SECONDS": "timeout_seconds",
    "SLUICE_FEATURE_LOG_RATE": "feature_log_rate",
    "SLUICE_FEATURE_STORE": "feature_store",
    "SLUICE_FEATURE_TIMEOUT_SECONDS": "feature_timeout_seconds",
}
"""The setting for each environment variable. Later entries take precedence."""
TUNING = frozenset(
    {"compiled", "timeout_seconds", "linger_seconds", "feature_timeout_seconds", "feature_log_rate"}
)
"""The settings that a file in the package may set, although its digest does not cover that file."""
_MODEL_URI = "model_uri"
"""The Seldon parameter that is meant for the launcher instead of the runtime."""
_VERSION = re.compile(r"_\d+$")
_REVISION = re.compile(r"(?P<deployment>.+)-[0-9a-f]{8}")


def parse_model_name(name: str) -> dict[str, str]:
    """Derive the deployment and revision from a model name that the operator assigned.

    A name without a revision suffix is used as both the deployment and the revision.
    """
    revision = _VERSION.sub("", name)
    if not revision:
        return {}
    match = _REVISION.fullmatch(revision)
    return {"deployment": match["deployment"] if match else revision, "revision": revision}


def read_environment(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the settings from non-empty environment variables and Seldon's parameters.

    Raises:
        SettingsError: The parameters are not the JSON list that Seldon Core 1 writes.
    """
    stated = {field: environ[name] for name, field in _VARIABLES.items() if environ.get(name)}
    return stated | _parse_parameters(environ.get(PARAMETERS) or "[]")


def is_under_seldon_v1(environ: Mapping[str, str]) -> bool:
    """Return whether the process runs in a Pod of a SeldonDeployment."""
    return bool(environ.get("SELDON_DEPLOYMENT_ID"))


def _parse_parameters(text: str) -> dict[str, str]:
    try:
        given = {item["name"]: str(item["value"]) for item in json.loads(text)}
        return {name: value for name, value in given.items() if name != _MODEL_URI}
    except (ValueError, TypeError, KeyError) as error:
        raise SettingsError(
            f"{PARAMETERS} is {text!r}, not a JSON list of objects with name and value",
            code="InvalidParameters",
        ) from error


class OnRefusedPackage(StrEnum):
    """How loading handles a package that must not be served."""

    FAIL = "fail"
    """Loading fails with the reason. This suits engines that load on request, such as Seldon."""
    STAY = "stay"
    """The model stays unready, with the reason in its metadata. This suits launchers that poll."""


class RuntimeSettings(BaseModel):
    """`parameters.extra` of `model-settings.json`."""

    model_config = ConfigDict(frozen=True, extra="forbid", use_attribute_docstrings=True)

    deployment: str = Field(min_length=1)
    revision: str = Field(min_length=1)
    digest: str = Field(default="", pattern=r"^(sha256:[0-9a-f]{64})?$")
    """The required package digest. If empty, any package that matches its manifest is served."""
    ledger: str = ""
    """The ledger URL. If empty, predictions are not recorded."""
    spool: str = ""
    """The directory that buffers predictions for the ledger. Required if `ledger` is set."""
    spool_size: ByteSize = ByteSize(0)
    """The size of the spool's volume, such as `1GiB`. With 0, only the disk limits the spool."""
    linger_seconds: float = Field(default=0.0, ge=0, le=86_400)
    """How long an exiting process waits for the ledger to accept the spooled predictions."""
    mirrored: bool = False
    """Whether to treat every request as mirrored, for routers that do not mark copies."""
    refusal: OnRefusedPackage = OnRefusedPackage.FAIL
    compiled: bool = True
    """Whether to serve the compiled model if the package has one. False forces the original."""
    timeout_seconds: float = Field(default=10.0, gt=0, le=86_400)
    """The timeout of a model call, per 10,000 rows."""
    feature_store: str = Field(default="", repr=False)
    """The URL of the online store. A model with feature views requires it."""
    feature_timeout_seconds: float = Field(default=1.0, gt=0, le=86_400)
    """How long a lookup waits for a response of the online store."""
    feature_log_rate: float = Field(default=1.0, ge=0, le=1000)
    """Rows per second whose looked-up features are logged for skew checks. 0 logs none."""

    @property
    def records_predictions(self) -> bool:
        """Whether predictions go to a ledger."""
        return bool(self.ledger)

    @model_validator(mode="after")
    def _a_ledger_has_a_spool(self) -> Self:
        if self.ledger and not self.spool:
            raise ValueError(
                "ledger is set but spool is not, so nothing would be recorded; set spool (or"
                " SLUICE_SPOOL) to a directory for buffering predictions, or remove ledger"
            )
        return self


def load_settings(
    extra: Mapping[str, Any], name: str = "", environ: Mapping[str, str] | None = None
) -> RuntimeSettings:
    """Merge and validate the settings from the name, environment and `parameters.extra`.

    Raises:
        SettingsError: A field is missing, unknown or invalid.
    """
    values = parse_model_name(name) | read_environment(environ or {}) | dict(extra)
    try:
        return RuntimeSettings.model_validate(values)
    except ValidationError as error:
        problems = format_invalid_settings(error)
        raise SettingsError(
            f"model-settings.json: parameters.extra: {problems}", code="InvalidSettings"
        ) from error


def format_invalid_settings(error: ValidationError) -> str:
    """List each invalid setting with its problem, but without its value, which may be secret."""
    return "; ".join(
        f"{'.'.join(str(part) for part in one['loc'])}: {one['msg']}".removeprefix(": ")
        for one in error.errors()
    )


def read_on_refused_package(extra: Mapping[str, Any]) -> OnRefusedPackage:
    """Return the `refusal` setting, even if other settings are invalid."""
    stays = extra.get("refusal") == OnRefusedPackage.STAY
    return OnRefusedPackage.STAY if stays else OnRefusedPackage.FAIL


def check_mlserver_settings(max_batch_size: int) -> None:
    """Reject MLServer settings that prevent recording predictions per request.

    Worker processes are unsupported because the metrics and the queue belong to one process.
    Batching is unsupported because an MLServer batch has one ID for many requests.

    Raises:
        SettingsError: MLServer batches requests, or runs this model in a worker process.
    """
    if max_batch_size > 1:
        raise SettingsError(
            f"model-settings.json: max_batch_size is {max_batch_size}; remove it, because batching"
            " discards request IDs",
            code="BatchingUnsupported",
        )
    if multiprocessing.parent_process() is not None:
        raise SettingsError(
            "settings.json: parallel_workers is not 0 (MLServer's default is 1); set it to 0 and "
            "run more server processes for more throughput",
            code="ParallelWorkersUnsupported",
        )

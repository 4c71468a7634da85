"""The MLServer runtime class, which serves a verified package over the V2 protocol.

MLServer reloads this module when it resolves the class. Metrics and patches must be created only
once, so they are in separate modules.
"""

import asyncio
import logging
import os
import signal
import time
from collections.abc import AsyncIterator
from contextlib import suppress
from http import HTTPStatus
from pathlib import Path
from typing import Any

from mlserver import MLModel, ModelSettings
from mlserver.errors import MLServerError
from mlserver.types import InferenceRequest, InferenceResponse, MetadataModelResponse
from mlserver.utils import get_model_uri
from sluice_package.errors import PackageError

from sluice_serving.errors import (
    OUT_OF_MEMORY,
    FailedModelError,
    FeaturesUnavailableError,
    MissedDeadlineError,
    RefusedPackageError,
    RejectedRequestError,
    ServingError,
)
from sluice_serving.examples import build_examples
from sluice_serving.feature_lookup import FeatureLookup
from sluice_serving.json_rows import BodyFormat
from sluice_serving.metrics import Outcome
from sluice_serving.middleware import ARRIVED_AT
from sluice_serving.mlserver_patches import is_standalone, patch_mlserver
from sluice_serving.model_metadata import publish_interface
from sluice_serving.model_service import (
    ModelService,
    drop_gateway_headers,
    read_headers,
    read_identity,
)
from sluice_serving.openapi import build_openapi
from sluice_serving.record_batch import RecordBatch, build_document, record_traffic
from sluice_serving.request_id import FALLBACK_HEADER
from sluice_serving.response import (
    build_parameters,
    describe_inputs,
    describe_lookup,
    describe_outputs,
)
from sluice_serving.scheduler import Scheduler
from sluice_serving.settings import (
    OnRefusedPackage,
    check_mlserver_settings,
    is_under_seldon_v1,
    load_settings,
    read_on_refused_package,
)
from sluice_serving.text import escape_line
from sluice_serving.trace import TraceLog

WATCH_SECONDS = 1.0
patch_mlserver()
logger = logging.getLogger("mlserver.sluice")


class SluiceModel(MLModel):  # type: ignore[misc]  # MLServer ships no types
    """One revision of one deployment."""

    takes_plain_tensors = True
    """See `infer_route`."""

    def __init__(self, settings: ModelSettings) -> None:
        super().__init__(settings)
        self._service: ModelService | None = None
        self._scheduler: Scheduler | None = None
        self._watch: asyncio.TimerHandle | None = None
        self._waiting: asyncio.Task[None] | None = None
        self.refused = ""
        """Why the package was refused. Only a refusal for an unfilled view is temporary."""
        self.examples: dict[BodyFormat, Any] = {}
        """A valid request in each format, which `middleware` adds to rejections."""
        self.openapi: dict[str, Any] | None = None
        self._trace = TraceLog(logger)
        self._lacks_gateway = is_under_seldon_v1(os.environ)

    @property
    def is_stuck(self) -> bool:
        """Whether the model hangs and only a process restart can recover it."""
        return self._scheduler is not None and self._scheduler.is_stuck

    async def load(self) -> bool:
        """Verify the package, then load its model.

        Raises:
            MLServerError: The package is refused. With the setting `refusal: stay`, the model
                remains unready instead.
        """
        try:
            await self._load()
            await self._require_views()
        except (ServingError, PackageError, MLServerError, OSError) as error:
            self.refused = str(error)
            logger.critical("Refused to serve %s: %s", self.name, error)
            if read_on_refused_package(self._extra_parameters()) is OnRefusedPackage.FAIL:
                raise MLServerError(str(error), HTTPStatus.UNPROCESSABLE_ENTITY) from error
            return False
        return True

    async def predict(self, payload: InferenceRequest) -> InferenceResponse:
        """Handle one inference request.

        Raises:
            MLServerError: 422 with every problem of the request, or 5xx if the model fails.
        """
        assert self._service is not None, "MLServer only calls models that are ready"
        service, started = self._service, time.perf_counter()
        outcome, late = Outcome.FAILED, 0.0
        if self._lacks_gateway:
            drop_gateway_headers(payload)
        try:
            response = await self._handle(service, payload)
            outcome = Outcome.OK
        except RejectedRequestError as error:
            outcome = Outcome.REJECTED
            raise MLServerError(str(error), HTTPStatus.UNPROCESSABLE_ENTITY) from error
        except FailedModelError as error:
            if isinstance(error, MissedDeadlineError):
                late = error.late_seconds
            else:
                self._trace.note(f"Request {payload.id} failed: {error}", error.__cause__ or error)
            message = f"{service.settings.revision}: {error}; {error.advice}"
            raise MLServerError(message, error.status) from error
        finally:
            ended = time.perf_counter()
            service.metrics.busy_seconds.inc(ended - ARRIVED_AT.get(started))
            if not read_headers(payload).get(FALLBACK_HEADER):
                service.metrics.count(outcome, max(ended - started, late))
        return response

    async def score_records(self, batch: RecordBatch) -> Any:
        """Return the results of a batch of stream records, or why it must be sent again."""
        if not self.ready or self._service is None or self._scheduler is None:
            return _describe_outage(code="ModelNotReady", reason=self.refused or "it is loading")
        try:
            scored = await self._scheduler.score(batch)
        except FailedModelError as error:
            self._trace.note(f"A batch of records failed: {error}", error.__cause__ or error)
            return _describe_outage(code=error.code, reason=str(error))
        if failed := [one for one in scored.problems if one.outcome is Outcome.FAILED]:
            line = f"Record {batch.ids[failed[0].row]} failed: {failed[0].reason}"
            self._trace.note(line, failed[0].error.__cause__ or failed[0].error)
        record_traffic(self._service, batch, scored)
        return build_document(self._service, batch, scored)

    async def predict_stream(
        self, payloads: AsyncIterator[InferenceRequest]
    ) -> AsyncIterator[InferenceResponse]:
        """Reject the request, because streaming is not supported.

        Raises:
            MLServerError: Always, with status 422 and the method to use instead.
        """
        message = "streaming is not supported; use ModelInfer instead"
        raise MLServerError(message, HTTPStatus.UNPROCESSABLE_ENTITY)
        yield  # type: ignore[unreachable]  # makes this the generator that MLServer expects

    async def unload(self) -> bool:
        """Stop the model's threads and flush recorded predictions to the spool."""
        if self._watch is not None:
            self._watch.cancel()
        if self._waiting is not None:
            self._waiting.cancel()
        if self._scheduler is not None:
            self._scheduler.close()
        if self._service is not None:
            await asyncio.to_thread(self._service.close)
        return True

    async def metadata(self) -> MetadataModelResponse:
        """Return the inputs, outputs and engine details, or why the package was refused."""
        metadata = await super().metadata()
        revision, digest = self._revision_and_digest()
        lookup = self._service and self._service.lookup
        subject = self._service and self._service.subjects.default
        metadata.parameters = build_parameters(
            revision=revision,
            digest=digest,
            refused=self.refused,
            engine=self._service.predictor.engine if self._service else "",
            engine_reason=self._service.predictor.engine_reason if self._service else "",
            subject_column=subject.name if subject else "",
            **(describe_lookup(lookup.columns, lookup.views.time) if lookup else {}),
        )
        return metadata

    async def _handle(self, service: ModelService, payload: InferenceRequest) -> InferenceResponse:
        assert self._scheduler is not None
        identity = read_identity(payload)
        try:
            rows = await self._scheduler.predict(payload, identity)
            return service.respond(payload, identity, rows, self.name)
        except MemoryError as error:
            raise FailedModelError(OUT_OF_MEMORY, code="OutOfMemory") from error

    def _end_process_if_stuck(self) -> None:
        """Exit if the model hangs, which triggers a restart without a liveness probe."""
        if self.is_stuck:
            logger.critical(
                "Stopping the server: the model %s is stuck in all its threads", self.name
            )
            os.kill(os.getpid(), signal.SIGTERM)
        else:
            loop = asyncio.get_running_loop()
            self._watch = loop.call_later(WATCH_SECONDS, self._end_process_if_stuck)

    async def _find_folder(self) -> Path:
        """Return the package's folder. MLServer would cut a plain path at `#` or `?`."""
        parameters = self._settings.parameters
        uri = (parameters.uri if parameters else None) or ""
        if uri.startswith("/") and await asyncio.to_thread(Path(uri).is_dir):
            return Path(uri)
        return Path(await get_model_uri(self._settings))

    async def _load(self) -> None:
        check_mlserver_settings(self._settings.max_batch_size)
        settings = load_settings(self._extra_parameters(), name=self.name, environ=os.environ)
        folder = await self._find_folder()
        service = await asyncio.to_thread(ModelService.from_package, folder, settings)
        self.inputs = describe_inputs(service.contract)
        self.outputs = describe_outputs(service.predictor)
        self.examples = build_examples(service.example) if service.example else {}
        views = service.lookup.views if service.lookup else None
        self.openapi = build_openapi(settings, service.contract, self.outputs, self.examples, views)
        await asyncio.to_thread(publish_interface, folder, service, self.outputs)
        self._service, self._scheduler = service, Scheduler(service)
        level = logging.WARNING if service.predictor.warning else logging.INFO
        logger.log(level, "%s: %s", self.name, escape_line(service.predictor.engine_reason))
        if is_standalone(self._settings):
            self._end_process_if_stuck()

    async def _require_views(self) -> None:
        """Refuse the package while the store lacks one of its views.

        An unavailable store is no reason to refuse it, because Seldon does not load a failed model
        again. A server that restarted during a short outage would never recover.
        """
        if self._service is None or (lookup := self._service.lookup) is None:
            return
        try:
            reason = await asyncio.to_thread(lookup.find_unfilled)
        except FeaturesUnavailableError as error:
            logger.warning("%s: requests will fail: %s", self.name, escape_line(str(error)))
            return
        if not reason:
            return
        if self._service.settings.refusal is OnRefusedPackage.STAY:
            self._waiting = asyncio.create_task(self._wait_for_views(lookup))
        else:
            await self.unload()
        raise RefusedPackageError(reason, code="ViewNotFilled")

    async def _wait_for_views(self, lookup: FeatureLookup) -> None:
        while True:
            await asyncio.sleep(WATCH_SECONDS)
            with suppress(FeaturesUnavailableError):
                self.refused = await asyncio.to_thread(lookup.find_unfilled)
            if not self.refused:
                self.ready = True
                return

    def _revision_and_digest(self) -> tuple[str, str]:
        """Return the revision and digest, or the configured ones if no package is loaded."""
        if self._service is not None:
            return self._service.settings.revision, self._service.digest
        extra = self._extra_parameters()
        return str(extra.get("revision", "")), str(extra.get("digest", ""))

    def _extra_parameters(self) -> dict[str, object]:
        parameters = self._settings.parameters
        return (parameters.extra if parameters is not None else None) or {}


def _describe_outage(*, code: str, reason: str) -> dict[str, str]:
    return {"code": code, "error": reason}

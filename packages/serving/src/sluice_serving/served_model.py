"""The life cycle of a model in a server: loading, serving, health and unloading."""

import asyncio
import json
import logging
import os
import signal
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from pathlib import Path
from typing import Any

import orjson
from prometheus_client import Gauge
from sluice_package.environment.requirements import Requirements
from sluice_package.environment.store import find_interpreter, was_created_since
from sluice_package.errors import PackageError
from sluice_package.interface import describe_interface
from sluice_package.layout import PROFILE
from sluice_package.package import ModelPackage
from sluice_package.profile import Profile

from sluice_serving.admission import ARRIVED_AT, QUEUED_SECONDS
from sluice_serving.agent_connections import CONNECTIONS
from sluice_serving.errors import (
    OUT_OF_MEMORY,
    FailedModelError,
    FeaturesUnavailableError,
    HttpError,
    MissedDeadlineError,
    RefusedPackageError,
    RejectedRequestError,
    ServingError,
)
from sluice_serving.feature_lookup import FeatureLookup
from sluice_serving.json_rows import BodyFormat
from sluice_serving.limits import read_body_limit
from sluice_serving.messages import Request, Response
from sluice_serving.metrics import INTERFACES, PACKAGES, Outcome
from sluice_serving.model_service import ModelService, drop_gateway_headers, read_identity
from sluice_serving.openapi import build_examples, build_openapi
from sluice_serving.record_batch import RecordBatch, build_document, record_traffic
from sluice_serving.request_body import InvalidBodyError, parse_body
from sluice_serving.request_id import FALLBACK_HEADER, PREVIEW
from sluice_serving.response import (
    TensorMetadata,
    build_parameters,
    describe_inputs,
    describe_lookup,
    describe_outputs,
)
from sluice_serving.scheduler import Scheduler
from sluice_serving.settings import (
    OnRefusedPackage,
    RuntimeSettings,
    is_under_seldon_v1,
    load_settings,
    parse_model_name,
    read_on_refused_package,
)
from sluice_serving.text import escape_line
from sluice_serving.trace import TraceLog

WATCH_SECONDS = 1.0
RETRY_TIME_SHARE = 0.1
"""The share of its time that a server without a model spends on checking for missing files."""
MAX_RETRY_SECONDS = 10.0
STUCK_CHECK_SECONDS = 5.0
WARM_UP_SECONDS = 1.0
logger = logging.getLogger("mlserver.sluice")


class ServedModel:
    """One revision of one deployment."""

    def __init__(self, name: str, extra: Mapping[str, Any]) -> None:
        """`extra` is `parameters.extra` of `model-settings.json`."""
        self.name = name
        self.ready = False
        self.refused = ""
        """Why the package was refused. A filled view, or files that appear later, can end that."""
        self.is_standalone = read_on_refused_package(extra) is OnRefusedPackage.STAY
        """Whether clients connect directly to this model's server, as in local mode."""
        self.inputs: list[TensorMetadata] = []
        self.outputs: list[TensorMetadata] = []
        self.examples: dict[BodyFormat, Any] = {}
        """A valid request in each format, which `middleware` adds to rejections."""
        self.openapi: dict[str, Any] | None = None
        self.service: ModelService | None = None
        self.settings: RuntimeSettings | None = None
        self._extra = extra
        self._interpreter: Path | None = None
        """The usable environment that the latest check after a refusal has found."""
        self._scheduler: Scheduler | None = None
        self._loaded: Gauge | None = None
        self._watch: asyncio.TimerHandle | None = None
        self._waiting: asyncio.Task[None] | None = None
        self._trace = TraceLog(logger)
        self._lacks_gateway = is_under_seldon_v1(os.environ)

    @property
    def is_stuck(self) -> bool:
        """Whether the model hangs and only a process restart can recover it."""
        return self._scheduler is not None and self._scheduler.is_stuck

    async def load(self, folder: Path) -> None:
        """Verify the package, then load its model.

        Raises:
            HttpError: See `refuse`.
        """
        started = time.time()
        try:
            await self._load(folder)
            await self._require_views()
            await self._warm_up()
        except (ServingError, PackageError, OSError) as error:
            self.refuse(error)
            was_read = isinstance(error, ServingError)
            if self.service is None and (isinstance(error, RefusedPackageError) or not was_read):
                waiting = self._wait_for_files(folder, started, was_read=was_read)
                self._waiting = asyncio.create_task(waiting)
        else:
            self.ready, self.refused = True, ""

    def refuse(self, error: Exception) -> None:
        """Record why the package is not served.

        Raises:
            HttpError: Unless the setting `refusal` is `stay`, which leaves the model unready.
        """
        if self.refused != str(error):
            logger.critical("Refused to serve %s: %s", self.name, error)
        self.refused = str(error)
        if not self.is_standalone:
            raise HttpError(HTTPStatus.UNPROCESSABLE_ENTITY, str(error)) from error

    async def predict(self, request: Request) -> Response:
        """Handle one inference request. The model must be ready.

        Raises:
            HttpError: 422 with every problem of the request, or 5xx if the model fails.
        """
        assert self.service is not None
        service, started = self.service, time.perf_counter()
        outcome, late = Outcome.FAILED, 0.0
        if self._lacks_gateway:
            drop_gateway_headers(request)
        try:
            response = await self._handle(service, request)
            outcome = Outcome.OK
        except RejectedRequestError as error:
            outcome = Outcome.REJECTED
            raise HttpError(HTTPStatus.UNPROCESSABLE_ENTITY, str(error)) from error
        except FailedModelError as error:
            if isinstance(error, MissedDeadlineError):
                late = error.late_seconds
            else:
                self._trace.note(f"Request {request.id} failed: {error}", error.__cause__ or error)
            message = f"{service.settings.revision}: {error}; {error.advice}"
            raise HttpError(error.status, message) from error
        finally:
            ended = time.perf_counter()
            service.metrics.busy_seconds.inc(ended - ARRIVED_AT.get(started))
            if not request.headers.get(FALLBACK_HEADER):
                service.metrics.count(outcome, max(ended - started + QUEUED_SECONDS.get(), late))
        return response

    def describe(self) -> dict[str, str]:
        """Return the parameters of the V2 metadata: the engine, or why the package was refused."""
        if (service := self.service) is None:
            revision, digest = (str(self._extra.get(key, "")) for key in ("revision", "digest"))
            return build_parameters(revision=revision, digest=digest, refused=self.refused)
        lookup, subject = service.lookup, service.subjects.default
        return build_parameters(
            revision=service.settings.revision,
            digest=service.digest,
            refused=self.refused,
            engine=service.predictor.engine,
            engine_reason=service.predictor.engine_reason,
            spellings=json.dumps(service.parser.spellings) if service.parser.spellings else "",
            subject_column=subject.name if subject else "",
            **(describe_lookup(lookup.columns, lookup.views.time) if lookup else {}),
        )

    async def score_records(self, batch: RecordBatch) -> Any:
        """Return the results of a batch of stream records, or why it must be sent again."""
        if not self.ready or self.service is None or self._scheduler is None:
            return _describe_outage(code="ModelNotReady", reason=self.refused or "it is loading")
        try:
            scored = await self._scheduler.score(batch)
        except FailedModelError as error:
            self._trace.note(f"A batch of records failed: {error}", error.__cause__ or error)
            return _describe_outage(code=error.code, reason=str(error))
        if failed := [one for one in scored.problems if one.outcome is Outcome.FAILED]:
            line = f"Record {batch.ids[failed[0].row]} failed: {failed[0].reason}"
            self._trace.note(line, failed[0].error.__cause__ or failed[0].error)
        record_traffic(self.service, batch, scored)
        return build_document(self.service, batch, scored)

    async def unload(self) -> None:
        """Stop the model's threads and flush recorded predictions to the spool."""
        if self._loaded is not None:
            self._loaded.dec()
            self._loaded = None
        if self._watch is not None:
            self._watch.cancel()
        if self._waiting is not None:
            self._waiting.cancel()
        if self._scheduler is not None:
            self._scheduler.close()
        if self.service is not None:
            await asyncio.to_thread(self.service.close)

    async def _handle(self, service: ModelService, request: Request) -> Response:
        assert self._scheduler is not None
        identity = read_identity(request)
        try:
            rows = await self._scheduler.predict(request, identity)
            return service.respond(request, identity, rows)
        except MemoryError as error:
            raise FailedModelError(OUT_OF_MEMORY, code="OutOfMemory") from error

    def _end_process_if_stuck(self) -> None:
        """Exit if the model hangs or is lost, which triggers a restart without a liveness probe."""
        own = self.service.predictor.environment if self.service else None
        if own and (problem := own.check_worker()):
            logger.critical("Stopping the server: %s", escape_line(problem))
            os.kill(os.getpid(), signal.SIGTERM)
        elif self.is_stuck:
            logger.critical(
                "Stopping the server: the model %s is stuck in all its threads", self.name
            )
            os.kill(os.getpid(), signal.SIGTERM)
        else:
            loop = asyncio.get_running_loop()
            self._watch = loop.call_later(STUCK_CHECK_SECONDS, self._end_process_if_stuck)

    async def _load(self, folder: Path) -> None:
        read_body_limit()  # an invalid one would fail every request
        self.settings = settings = load_settings(self._extra, name=self.name, environ=os.environ)
        service = await asyncio.to_thread(ModelService.from_package, folder, settings)
        self.inputs = describe_inputs(service.contract)
        self.outputs = describe_outputs(service.predictor)
        self.examples = build_examples(service.example) if service.example else {}
        views = service.lookup.views if service.lookup else None
        self.openapi = build_openapi(settings, service.contract, self.outputs, self.examples, views)
        await asyncio.to_thread(_publish_interface, folder, service, self.outputs)
        self.service, self._scheduler = service, Scheduler(service)
        self._loaded = PACKAGES.labels(settings.deployment, settings.revision, service.digest)
        self._loaded.inc()
        if parse_model_name(self.name).get("revision") == settings.deployment:
            CONNECTIONS.stable[settings.deployment] = settings.revision
        level = logging.WARNING if service.predictor.warning else logging.INFO
        logger.log(level, "%s: %s", self.name, escape_line(service.predictor.engine_reason))
        if self.is_standalone:
            self._end_process_if_stuck()

    async def _warm_up(self) -> None:
        """Start threads, connect and fill caches, with requests that no gate or ledger sees."""
        assert self.service is not None
        until = time.monotonic() + WARM_UP_SECONDS
        for example in self.examples.values():
            with suppress(ServingError, HttpError, InvalidBodyError):
                request = parse_body(orjson.dumps(example), {}).to_request(
                    {FALLBACK_HEADER: PREVIEW}
                )
                if self.service.lookup is not None:  # the scheduler would count a failed lookup
                    await asyncio.to_thread(
                        self.service.read_inputs, request, read_identity(request)
                    )
                await self._handle(self.service, request)
            if time.monotonic() > until:
                break

    async def _require_views(self) -> None:
        """Refuse the package while the store lacks one of its views.

        An unavailable store is no reason to refuse it, because Seldon does not load a failed model
        again. A server that restarted during a short outage would never recover.
        """
        if self.service is None or (lookup := self.service.lookup) is None:
            return
        try:
            reason = await asyncio.to_thread(lookup.find_unfilled)
        except FeaturesUnavailableError as error:
            logger.warning("%s: requests will fail: %s", self.name, escape_line(str(error)))
            return
        if not reason:
            return
        if self.service.settings.refusal is OnRefusedPackage.STAY:
            self._waiting = asyncio.create_task(self._wait_for_views(lookup))
        else:
            await self.unload()
        raise RefusedPackageError(reason, code="ViewNotFilled")

    async def _wait_for_files(self, folder: Path, since: float, *, was_read: bool) -> None:
        """Load the model again once its package or environment has returned or was created."""
        is_due, pause = False, WATCH_SECONDS
        while not is_due:
            await asyncio.sleep(pause)
            began = time.monotonic()
            is_due = await asyncio.to_thread(self._may_load, folder, since, was_read=was_read)
            needed = (time.monotonic() - began) / RETRY_TIME_SHARE
            pause = min(max(needed, pause + WATCH_SECONDS), MAX_RETRY_SECONDS)
        await asyncio.sleep(0 if was_read else pause)  # such a load can fail again and again
        await self.load(folder)

    def _may_load(self, folder: Path, since: float, *, was_read: bool) -> bool:
        """A model that was read and rejected gets another try only with another environment."""
        tried, self._interpreter = self._interpreter, None
        try:
            package = ModelPackage.open(folder)
            self._interpreter = find_interpreter(package)
            is_new = self._interpreter not in {None, tried}
            return is_new or not was_read or was_created_since(Requirements.read(package), since)
        except (PackageError, OSError):
            return False

    async def _wait_for_views(self, lookup: FeatureLookup) -> None:
        while True:
            await asyncio.sleep(WATCH_SECONDS)
            with suppress(FeaturesUnavailableError):
                self.refused = await asyncio.to_thread(lookup.find_unfilled)
            if not self.refused:
                self.ready = True
                return


def _describe_outage(*, code: str, reason: str) -> dict[str, str]:
    return {"code": code, "error": reason}


def _publish_interface(
    folder: Path, service: ModelService, outputs: Sequence[TensorMetadata]
) -> None:
    """Publish the interface of the package in `folder`, which the service has verified.

    The operator compares revisions by their interfaces.
    """
    profile = Profile.model_validate_json((folder / PROFILE).read_bytes())
    datatypes = {one["name"]: one["datatype"] for one in outputs}
    interface = describe_interface(
        service.contract,
        profile,
        datatypes,
        service.tagger.declared,
        has_views=bool(service.lookup),
        objective=service.objective,
    )
    INTERFACES.publish(service.settings, interface | {"digest": service.digest})

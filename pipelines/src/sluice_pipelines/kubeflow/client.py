"""A wrapper around Kubeflow's client that returns dataclasses and raises readable errors.

This is the only module that imports `kfp.Client`. It never retries.
"""

import contextlib
import os
import warnings
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from kfp import Client
from kfp_server_api.exceptions import ApiException
from sluice_base.masking import hide_passwords
from sluice_base.text import Text
from sluice_components.credentials import strip_login
from sluice_kube.connection import Connection
from sluice_kube.errors import LoginError
from sluice_kube.login import login
from urllib3.exceptions import HTTPError
from urllib3.util import Retry

from sluice_pipelines.errors import (
    KubeflowAccessError,
    KubeflowError,
    KubeflowNotFoundError,
    KubeflowUnavailableError,
    KubeflowVersionError,
)
from sluice_pipelines.kubeflow.run_status import RunStatus, parse_run
from sluice_pipelines.manifest import digest_version

TOKEN: Final = "SLUICE_KFP_TOKEN"  # noqa: S105 - the name of a variable
"""The environment variable with a bearer token, if Kubeflow requires one."""
TOKEN_FILE: Final = "SLUICE_KFP_TOKEN_FILE"  # noqa: S105 - the name of a variable
"""The environment variable with the path of a token file, which is read for every request."""
_ENDPOINT: Final = "KF_PIPELINES_ENDPOINT"
"""The environment variable from which Kubeflow's own client also reads its host."""
_TIMEOUT: Final = (5, 60)
"""Connect and read timeouts in seconds. Kubeflow's client has no timeout by default."""
_PAGE: Final = 100


@dataclass(frozen=True, slots=True, kw_only=True)
class UploadedVersion:
    """One version of a pipeline stored in Kubeflow."""

    pipeline: str
    """The pipeline ID."""
    version: str
    """The version ID."""
    name: str
    """Name of the version: a digest of its text."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Schedule:
    """A recurring run of a pipeline."""

    id: str
    name: str
    cron: str
    enabled: bool


class _Client(Client):  # type: ignore[misc]
    """Kubeflow's client with request timeouts and without its five initial attempts."""

    def __init__(self, *, host: str, namespace: str, token: str) -> None:
        # Kubeflow's kubeconfig loader ignores `as`, proxies and `tls-server-name`, uses the last
        # current context of several files, and falls back to localhost after a failure.
        is_direct = host or os.environ.get(_ENDPOINT) or "KUBERNETES_SERVICE_HOST" in os.environ
        self._connection = None if is_direct else Connection(login())
        if self._connection is not None:
            host = f"{self._connection.host}/{self._KUBE_PROXY_PATH.format(namespace)}"
        self._is_set_up = False
        super().__init__(host=host or None, namespace=namespace, existing_token=token or None)
        self._set_up()
        if token:
            self._healthz_api.api_client.configuration.refresh_api_key_hook = _refresh_token

    def get_kfp_healthz(self, sleep_duration: int = 0) -> Any:
        """Send one health check without retries. Kubeflow's constructor may call this."""
        del sleep_duration
        self._set_up()
        return self._healthz_api.healthz_service_get_healthz()

    def _set_up(self) -> None:
        if self._is_set_up:
            return
        self._is_set_up = True
        rest = self._healthz_api.api_client.rest_client
        _limit_requests(rest)
        if self._connection is not None:
            rest.pool_manager = self._connection


class Kubeflow:
    """A client for one Kubeflow Pipelines API."""

    def __init__(self, host: str = "", *, namespace: str = "kubeflow", pages: str = "") -> None:
        """Connect to `host`, or through the kubeconfig's cluster if no host is given.

        Raises:
            KubeflowError: Kubeflow cannot be reached.
        """
        self._where = (
            hide_passwords(host) or f"Kubeflow in namespace {namespace} of the kubeconfig's cluster"
        )
        token = read_token()
        if token and not (host or os.environ.get(_ENDPOINT)):
            raise KubeflowAccessError(
                f"{TOKEN} is set, but the Kubeflow host is not, and the kubeconfig is not used"
                " with a token",
                hint=Text("set `host` in cluster.yaml or pass {--host}"),
                code="MissingKubeflowHost",
            )
        self._pages = strip_login(pages or host).rstrip("/")
        with self._explain_errors():
            self._client = _Client(host=host, namespace=namespace, token=token)

    def find_run_url(self, run: str) -> str:
        """Return the URL of a run's page, or only its path if the address is unknown."""
        return f"{self._pages or '/pipeline'}/#/runs/details/{run}"

    def upload(self, name: str, text: str) -> UploadedVersion:
        """Return the pipeline version with this text, uploading it if it does not exist.

        Raises:
            KubeflowError: The upload failed.
        """
        version = f"{name}-{digest_version(text)}"
        with self._explain_errors(), TemporaryDirectory() as folder:
            path = Path(folder) / "pipeline.yaml"
            path.write_text(text, encoding="utf-8")
            pipeline = self._client.get_pipeline_id(name)
            if pipeline is None:
                pipeline = self._client.upload_pipeline(str(path), pipeline_name=name).pipeline_id
            found = self._version(pipeline, version)
            if found is None:
                made = self._client.upload_pipeline_version(str(path), version, pipeline)
                found = made.pipeline_version_id
        return UploadedVersion(pipeline=pipeline, version=found, name=version)

    def start(
        self,
        uploaded: UploadedVersion,
        parameters: Mapping[str, str],
        *,
        experiment: str,
        account: str,
        name: str = "",
    ) -> str:
        """Start a run and return its ID. The run is named after the version by default."""
        with self._explain_errors():
            held = self._client.create_experiment(experiment)
            run = self._client.run_pipeline(
                held.experiment_id,
                name or uploaded.name,
                params=dict(parameters),
                pipeline_id=uploaded.pipeline,
                version_id=uploaded.version,
                service_account=account,
            )
        return str(run.run_id)

    def get_run_status(self, run: str) -> RunStatus:
        """Return the status of a run.

        Raises:
            KubeflowNotFoundError: No run has this ID.
        """
        with self._explain_errors(f"run {run}"):
            return parse_run(self._client.get_run(run))

    def list_runs(self, experiment: str) -> tuple[RunStatus, ...]:
        """Return the runs of an experiment, newest first."""
        with self._explain_errors():
            pages = self._list_in_experiment(self._client.list_runs, experiment)
            return tuple(parse_run(run) for page in pages for run in page.runs or ())

    def terminate(self, run: str) -> None:
        """Terminate a run. Ignore Kubeflow's error if it has already ended or is being canceled."""
        try:
            with self._explain_errors(f"run {run}"):
                self._client.terminate_run(run)
        except KubeflowError:
            seen = self.get_run_status(run)
            if not seen.has_ended and seen.state != "CANCELING":
                raise

    def schedule(
        self, uploaded: UploadedVersion, cron: str, *, experiment: str, account: str
    ) -> Schedule:
        """Schedule recurring runs of a version, replacing the experiment's earlier schedules."""
        before = self.schedules(experiment)
        with self._explain_errors():
            held = self._client.create_experiment(experiment)
            made = self._client.create_recurring_run(
                held.experiment_id,
                experiment,
                cron_expression=cron,
                max_concurrency=1,
                no_catchup=True,
                params={},
                pipeline_id=uploaded.pipeline,
                version_id=uploaded.version,
                service_account=account,
            )
        for old in before:
            self.unschedule(old.id)
        return _to_schedule(made)

    def schedules(self, experiment: str) -> tuple[Schedule, ...]:
        """Return the schedules of an experiment."""
        with self._explain_errors():
            pages = self._list_in_experiment(self._client.list_recurring_runs, experiment)
            return tuple(_to_schedule(one) for page in pages for one in page.recurring_runs or ())

    def _list_in_experiment(self, ask: Callable[..., Any], experiment: str) -> Iterator[Any]:
        """Yield the pages of a list, or nothing if the experiment does not exist."""
        try:
            held = self._client.get_experiment(experiment_name=experiment)
        except ValueError:  # the client's error for a missing experiment
            return
        yield from _list_pages(ask, experiment_id=held.experiment_id)

    def unschedule(self, schedule: str) -> bool:
        """Stop a schedule from starting runs, and return whether it was deleted.

        A schedule with an active run is only disabled. Kubeflow deletes a schedule's Workflows with
        it, and a run without a Workflow is never reported as ended (observed in 2.17).
        """
        with self._explain_errors(f"schedule {schedule}"):
            self._client.disable_recurring_run(schedule)
            if self._is_under_way(schedule):
                return False
            self._client.delete_recurring_run(schedule)
        return True

    def _is_under_way(self, schedule: str) -> bool:
        experiment = self._client.get_recurring_run(schedule).experiment_id
        pages = _list_pages(self._client.list_runs, experiment_id=experiment)
        runs = (run for page in pages for run in page.runs or ())
        ours = (run for run in runs if run.recurring_run_id == schedule)
        return any(not parse_run(run).has_ended for run in ours)

    def _version(self, pipeline: str, name: str) -> str | None:
        pages = _list_pages(self._client.list_pipeline_versions, pipeline_id=pipeline)
        versions = (version for page in pages for version in page.pipeline_versions or ())
        return next((v.pipeline_version_id for v in versions if v.display_name == name), None)

    @contextlib.contextmanager
    def _explain_errors(self, what: str = "") -> Iterator[None]:
        try:
            with _suppress_output(), warnings.catch_warnings():
                warnings.simplefilter("ignore", FutureWarning)  # "needs a v2 server" notice
                yield
        except ApiException as error:
            raise _to_error(self._where, what, error) from error
        except LoginError as error:
            raise KubeflowAccessError(
                f"{self._where}: {error.__cause__ or error}",
                hint=Text("set KUBECONFIG, set `host` in cluster.yaml, or pass {--host}"),
                code="MissingCredentials",
            ) from error
        except HTTPError as error:
            raise KubeflowUnavailableError(
                f"{self._where}: no response ({_find_reason(error)})",
                hint="check that Kubeflow is running and reachable, for example with `kubectl"
                " port-forward svc/ml-pipeline 8888` and `host: http://127.0.0.1:8888` in"
                " cluster.yaml",
                code="KubeflowUnavailable",
            ) from error
        except AttributeError as error:
            raise KubeflowVersionError(
                f"{self._where}: the response is not from the Kubeflow Pipelines API ({error})",
                hint="correct `host` in cluster.yaml",
                code="InvalidKubeflowResponse",
            ) from error


def read_token() -> str:
    """Return the bearer token from the token file or the environment, or an empty string.

    Raises:
        KubeflowAccessError: The file cannot be read.
    """
    path = os.environ.get(TOKEN_FILE)
    if not path:
        return os.environ.get(TOKEN, "")
    try:
        return Path(path).read_text(encoding="utf-8").strip()
    except (OSError, UnicodeDecodeError) as error:
        raise KubeflowAccessError(
            f"{path}: cannot read the Kubeflow token ({error})",
            hint=f"correct {TOKEN_FILE}",
            code="UnreadableToken",
        ) from error


def _refresh_token(configuration: Any) -> None:
    """Reload the token, because a run may outlast it while another program renews the file."""
    configuration.api_key["authorization"] = read_token()


def _limit_requests(rest: Any) -> None:
    """Give every request a timeout and a single attempt. Callers that poll do the retrying."""
    request = rest.request
    rest.pool_manager.connection_pool_kw["retries"] = Retry(3, connect=0, read=0, other=0)

    def limited(*arguments: Any, **options: Any) -> Any:
        return request(*arguments, **{**options, "_request_timeout": _TIMEOUT})

    rest.request = limited


def _list_pages(ask: Callable[..., Any], **about: str) -> Iterator[Any]:
    """Yield every page of a list, fetching each on demand."""
    token: str | None = ""
    while token is not None:
        page = ask(page_token=token, page_size=_PAGE, sort_by="created_at desc", **about)
        yield page
        token = page.next_page_token or None


@contextlib.contextmanager
def _suppress_output() -> Iterator[None]:
    """Hide the client's "Run details: …" output, because commands print their own."""
    with (
        Path(os.devnull).open("w", encoding="utf-8") as nowhere,
        contextlib.redirect_stdout(nowhere),
    ):
        yield


def _to_error(where: str, what: str, refused: ApiException) -> KubeflowError:
    said = " ".join(str(refused.body or refused.reason).split())[:300]
    about = f"{where}: {what}: " if what else f"{where}: "
    match refused.status:
        case HTTPStatus.UNAUTHORIZED:
            return KubeflowAccessError(
                f"{about}authentication failed ({said})",
                hint=f"set {TOKEN} to a valid token, or renew the token in the file at"
                f" {TOKEN_FILE}",
                code="AuthenticationFailed",
            )
        case HTTPStatus.FORBIDDEN:
            return KubeflowAccessError(
                f"{about}permission denied ({said})",
                hint="ask your administrator for permission to run pipelines",
                code="Forbidden",
            )
        case HTTPStatus.NOT_FOUND if what:
            return KubeflowNotFoundError(f"{about}no run, version or schedule has this ID")
        case HTTPStatus.NOT_FOUND | HTTPStatus.NOT_IMPLEMENTED:
            return KubeflowVersionError(
                f"{about}the v2beta1 API was not found; Kubeflow Pipelines 2.0 or later is"
                " required",
                code="UnsupportedKubeflowVersion",
            )
        case status if status and status < HTTPStatus.INTERNAL_SERVER_ERROR:
            return KubeflowError(f"{about}HTTP {status}: {said}", code="KubeflowRequestRejected")
        case status:
            return KubeflowUnavailableError(
                f"{about}HTTP {status}: {said}", hint="try again", code="KubeflowServerError"
            )


def _find_reason(away: HTTPError) -> str:
    reason = getattr(away, "reason", None) or away
    return " ".join(str(reason).split())


def _to_schedule(one: Any) -> Schedule:
    cron = one.trigger.cron_schedule if one.trigger else None
    return Schedule(
        id=one.recurring_run_id,
        name=one.display_name,
        cron=cron.cron if cron else "",
        enabled=one.status != "DISABLED" if one.status else one.mode != "DISABLE",
    )

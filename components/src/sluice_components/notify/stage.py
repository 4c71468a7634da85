"""Reports the result of a run as a Kubernetes Event and as a JSON message to a webhook.

A delivery failure never fails the run. The error is returned and printed instead.
"""

import json
import os
import time
import urllib.request
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from types import MappingProxyType
from typing import Any, Final
from uuid import uuid4

from sluice_base.times import format_micro_timestamp
from sluice_kube.client import KubernetesClient
from sluice_kube.errors import ClusterError
from sluice_kube.login import own_namespace
from sluice_kube.resources import EVENT, Object
from typing_extensions import override

from sluice_components.cluster import connect
from sluice_components.credentials import read_secret_files

WEBHOOK: Final = "SLUICE_WEBHOOK_URL"
"""Environment variable with the webhook URL. It is a secret, as anyone who has it can post."""
CONTROLLER: Final = "sluice.dev/pipeline"
_ATTEMPTS: Final = 3
_PAUSE_SECONDS: Final = 2.0
_TIMEOUT_SECONDS: Final = 10.0
_LONGEST_NOTE: Final = 1024
"""Maximum size of an Event's note in bytes. Source: events.k8s.io/v1, field `note`."""
_STATES: Final[Mapping[str, str]] = MappingProxyType(
    {
        "COMPLETE": "SUCCEEDED",
        "CACHED": "SUCCEEDED",
        "CANCELED": "CANCELLED",
        "NEW": "STOPPED",
        "RUNNING": "STOPPED",
    }
)
"""Maps the backend's execution states to the names used by Kubeflow's SDK and local runner.

An execution that is still running when the result is reported was terminated or timed out.

Source: `Execution.State` of ML Metadata 1.14, seen in Kubeflow Pipelines 2.17
"""
_REASONS: Final[Mapping[str, str]] = MappingProxyType(
    {"SUCCEEDED": "TrainingSucceeded", "STOPPED": "TrainingStopped"}
)


@dataclass(frozen=True, slots=True, kw_only=True)
class RunResult:
    """How a run ended."""

    pipeline: str
    run: str
    """Resource name of the run."""
    state: str
    """`SUCCEEDED`, `FAILED`, `CANCELLED`, or `STOPPED` if the run was interrupted."""
    message: str = ""

    @property
    def text(self) -> str:
        """A human-readable summary in one sentence."""
        return f"{self.pipeline}: {self.state.lower()}" + (
            f": {self.message}" if self.message else ""
        )


def parse_run_result(pipeline: str, status: Mapping[str, Any]) -> RunResult:
    """Parse the result of a run from Kubeflow's PipelineTaskFinalStatus."""
    state = str(status.get("state") or "UNKNOWN")
    return RunResult(
        pipeline=pipeline,
        run=str(status.get("pipeline_job_resource_name") or ""),
        state=_STATES.get(state, state),
        message=str(status.get("error_message") or ""),
    )


def notify_plain(pipeline: str, status: Mapping[str, Any], event: bool) -> str:
    """Send all configured notifications and return a description of their delivery status."""
    read_secret_files()
    result, webhook, namespace = (
        parse_run_result(pipeline, status),
        os.environ.get(WEBHOOK),
        own_namespace(),
    )
    done = [post_webhook(webhook, result)] if webhook else []
    # Outside a cluster, such as in local mode, there is no API server to store an Event.
    done += [create_event(connect(), namespace, result)] if event and namespace else []
    return "; ".join(done) or "no notification sent: neither a webhook nor an Event is configured"


def build_event(result: RunResult, namespace: str, now: datetime) -> Object:
    """Build an Event about the reporting Pod, which carries the run's identifiers."""
    return {
        "apiVersion": EVENT.api_version,
        "kind": EVENT.kind,
        "metadata": {"name": f"{result.pipeline}.{uuid4().hex[:12]}", "namespace": namespace},
        "eventTime": format_micro_timestamp(now),
        "action": "Train",
        "reason": _REASONS.get(result.state, "TrainingFailed"),
        "type": "Normal" if result.state == "SUCCEEDED" else "Warning",
        "note": _truncate(f"{result.text} ({result.run})"),
        "reportingController": CONTROLLER,
        "reportingInstance": os.environ.get("HOSTNAME", "unknown"),
        "regarding": {
            "apiVersion": "v1",
            "kind": "Pod",
            "namespace": namespace,
            "name": os.environ.get("HOSTNAME", "unknown"),
        },
    }


def create_event(cluster: KubernetesClient, namespace: str, result: RunResult) -> str:
    """Record the result as an Event, and return its name or the error."""
    try:
        made = cluster.post(EVENT, build_event(result, namespace, datetime.now(UTC)))
    except ClusterError as error:
        return f"Event: {error}"
    return f"Event {made['metadata']['name']}"


def post_webhook(webhook: str, result: RunResult, pause_seconds: float = _PAUSE_SECONDS) -> str:
    """Post `pipeline`, `run`, `state`, `message` and `text` as JSON, and return the outcome."""
    body = json.dumps({**asdict(result), "text": result.text}).encode()
    request = urllib.request.Request(  # noqa: S310 - the scheme is checked below
        webhook, body, {"Content-Type": "application/json"}, method="POST"
    )
    if request.type not in {"http", "https"}:
        return f"webhook: {WEBHOOK} must begin with http:// or https://"
    why, opener = "", urllib.request.build_opener(_RefuseRedirects)
    for attempt in range(_ATTEMPTS):
        try:
            with opener.open(request, timeout=_TIMEOUT_SECONDS) as answer:
                return f"webhook: HTTP {answer.status}"
        except OSError as error:  # includes HTTP error responses
            why = str(error)
        time.sleep(pause_seconds * attempt)
    # Do not include the URL, because it contains a secret and logs are widely readable.
    return f"webhook: delivery failed after {_ATTEMPTS} attempts: {why}; check {WEBHOOK}"


class _RefuseRedirects(urllib.request.HTTPRedirectHandler):
    """Treats a redirect as a failure, because `urllib` would follow it without the body."""

    @override
    def redirect_request(self, *_: Any) -> None:
        """Never follow a redirect."""


def _truncate(text: str) -> str:
    return text.encode()[:_LONGEST_NOTE].decode(errors="ignore")

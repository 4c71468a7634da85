"""Defines the metric families, with the labels that identify the revision and the outcome.

The names are those of Seldon Core 2.6.0 and 2.10.2, the Seldon Core 1.17.1 executor and the Sluice
runtime. docs/internals/evidence.md describes their sources and what each counts.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from sluice_operator.evidence.prometheus.counters import Labels

FAILED_CODES = r"5[0-9]{2}|Unknown|DeadlineExceeded|Unimplemented|Internal|Unavailable|DataLoss"
"""HTTP 5xx, and the gRPC codes that map to 5xx.

Source: https://github.com/googleapis/googleapis/blob/master/google/rpc/code.proto
"""
REJECTED_OUTCOMES = re.compile(r"4[0-9]{2}|InvalidArgument|rejected")
"""HTTP 4xx, the gRPC code for an invalid request, and the outcome that our runtime reports."""
BUCKET = "le"
SEPARATOR = "|"
"""Separates the parts of a name, such as field and bin."""
INF_BUCKET = "+Inf"


@dataclass(frozen=True, slots=True, kw_only=True)
class MetricFamily:
    """One Prometheus counter, or the buckets of one histogram."""

    metric: str
    revision: str
    """Label with the name of the revision."""
    numbered: bool = False
    """Whether the revision label ends in `_<number>`, which Seldon increments on each load."""
    outcome: str = BUCKET
    """Label with the outcome of a request: a status code or a latency bucket."""
    failed: str = ""
    """For request counters, a regular expression that matches failed outcomes."""
    part: str = ""
    """An additional label to group counts by, such as the input field."""
    matchers: str = ""
    """Additional PromQL matchers that the family's series must satisfy."""

    def revision_of(self, labels: Labels) -> str:
        """Return the revision that a series belongs to, or "" if there is none."""
        value = dict(labels).get(self.revision, "")
        if not self.numbered:
            return value
        name, _, number = value.rpartition("_")
        return name if number.isdecimal() else ""

    def matcher(self, revisions: Iterable[str]) -> str:
        """Return the label matcher for the given revisions, or for all if none are given."""
        names = "|".join(escape_regex(name) for name in sorted(set(revisions)))
        if not self.numbered:
            return f'{self.revision}=~"{names or ".+"}"'
        return f'{self.revision}=~"({names or ".+"})_[0-9]+"'

    def selector(
        self, revisions: Iterable[str], labels: Mapping[str, str], outcome: str = ""
    ) -> str:
        """Return the selector for the given revisions, or all. `outcome` is an extra matcher."""
        fixed = [f'{name}="{escape_string(value)}"' for name, value in labels.items()]
        parts = [self.matcher(revisions), *fixed, *filter(None, (self.matchers, outcome))]
        return f"{self.metric}{{{','.join(parts)}}}"


def escape_regex(text: str) -> str:
    """Escape text as a literal RE2 pattern inside a quoted string."""
    return escape_string(re.sub(r"([^0-9A-Za-z_-])", r"\\\1", text))


def escape_string(text: str) -> str:
    """Escape text for a quoted PromQL string."""
    return text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")


AGENT_REQUESTS = MetricFamily(
    metric="seldon_model_infer_total",
    revision="model_internal",
    numbered=True,
    outcome="code",
    failed=FAILED_CODES,
)
"""Seldon Core 2: request attempts that reached an agent.

The `model` label is not used, because it is the requested route in 2.6 and the responding model in
2.10.
"""
AGENT_SECONDS = MetricFamily(metric="seldon_model_infer_api_seconds_bucket", revision="server")
"""Seldon Core 2: latency at the agent, labelled only by Server.

It requires each revision to run on its own Server, named after the revision.
"""
EXECUTOR_PREDICTIONS = (
    'service=~"predictions|/inference[.]GRPCInferenceService/ModelInfer'
    '|/seldon[.]protos[.]Seldon/Predict"'
)
"""Matches the executor's prediction requests for the `v2` and `seldon` protocols.

The service is `predictions` for REST and the full method name for gRPC. Readiness and metadata
requests have other names.
"""
EXECUTOR_REQUESTS = MetricFamily(
    metric="seldon_api_executor_server_requests_seconds_count",
    revision="predictor_name",
    outcome="code",
    failed=FAILED_CODES,
    matchers=EXECUTOR_PREDICTIONS,
)
"""Seldon Core 1: requests that reached the executor of the revision's predictor."""
EXECUTOR_SECONDS = MetricFamily(
    metric="seldon_api_executor_server_requests_seconds_bucket",
    revision="predictor_name",
    matchers=EXECUTOR_PREDICTIONS,
)
"""Seldon Core 1: latency at the executor."""
RUNTIME_REQUESTS = MetricFamily(
    metric="sluice_requests_total", revision="revision", outcome="outcome", failed="failed"
)
"""Sluice runtime: V2 JSON requests that reached the model server."""
RUNTIME_SECONDS = MetricFamily(metric="sluice_request_seconds_bucket", revision="revision")
"""Sluice runtime: time to validate, predict and respond. Rejected requests are not timed."""

RUNTIME_BINS = MetricFamily(
    metric="sluice_input_bins_total", revision="revision", outcome="bin", part="field"
)
"""Sluice runtime: rows per field and bin of the package's profile."""
PROFILE_SHARES = "sluice_profile_share"
"""Sluice runtime: the share of each bin in the model's training data."""
MODEL_INTERFACE = MetricFamily(metric="sluice_model_interface", revision="revision")
"""Sluice runtime: the model's interface as JSON, in numbered parts. The value is the load time."""
LOADED_PACKAGES = MetricFamily(metric="sluice_packages_loaded", revision="revision")
"""Sluice runtime: how many copies of the package with a `digest` a server has loaded."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MetricNames:
    """The request and latency metrics of one kind of deployment."""

    requests: MetricFamily
    seconds: MetricFamily
    better_requests: MetricFamily | None = None
    """Replaces `requests` in a gate whose revisions all export it."""


SELDON_V2 = MetricNames(
    requests=AGENT_REQUESTS, seconds=RUNTIME_SECONDS, better_requests=RUNTIME_REQUESTS
)
"""Seldon Core 2.6.0 to 2.10.2. Its agent omits cancelled requests, which the runtime counts."""
SELDON_V2_OWN_SERVERS = MetricNames(requests=AGENT_REQUESTS, seconds=AGENT_SECONDS)
"""Seldon Core 2 with any runtime, and each revision on a Server named after it."""
SELDON_V1 = MetricNames(requests=EXECUTOR_REQUESTS, seconds=EXECUTOR_SECONDS)
"""Seldon Core 1.17.1 with its executor."""
RUNTIME = MetricNames(requests=RUNTIME_REQUESTS, seconds=RUNTIME_SECONDS)
"""The Sluice runtime alone, behind any router."""

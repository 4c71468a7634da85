"""Defines the metric families, and translates gate queries to selectors and counts. No I/O.

The metric names are those of Seldon Core 2.6.0 and 2.10.2, the Seldon Core 1.17.1 executor and the
Sluice runtime. docs/internals/evidence.md describes their sources and what each counts.
"""

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Protocol

from sluice_core.api.v1alpha1 import Metric
from sluice_core.errors import SpecError
from sluice_core.types import Arm, GateQuery

from sluice_operator.evidence.latency_buckets import edge_label_values, threshold_seconds
from sluice_operator.evidence.outage import RequestCounts
from sluice_operator.evidence.prometheus.counters import CounterGroup, Labels

Increases = Mapping[str, int]
"""Counter increases, by outcome."""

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
        names = "|".join(_escape_regex(name) for name in sorted(set(revisions)))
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


def _escape_regex(text: str) -> str:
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


class CounterQuery(Protocol):
    """Reads one metric family for one kind of gate. Equal queries read the same series."""

    @property
    def family(self) -> MetricFamily:
        """The metric family to read."""
        ...

    def selector(self, revisions: Iterable[str], labels: Mapping[str, str]) -> str:
        """Return the selector for the given revisions, or for all if none are given."""
        ...

    def problem(self, group: CounterGroup) -> str:
        """Return why a process's counters are unusable, or "" if they are usable."""
        ...

    def arm(self, gained: Increases) -> Arm:
        """Return the total and bad counts."""
        ...


@dataclass(frozen=True, slots=True)
class ErrorQuery:
    """Counts requests by outcome."""

    family: MetricFamily

    def selector(self, revisions: Iterable[str], labels: Mapping[str, str]) -> str:
        """See `CounterQuery`."""
        return self.family.selector(revisions, labels)

    def problem(self, group: CounterGroup) -> str:
        """Report a counter without the outcome label, which cannot show failures."""
        if "" in group.members:
            return f"{self.family.metric} lacks the label {self.family.outcome}"
        return ""

    def arm(self, gained: Increases) -> Arm:
        """Count all outcomes in the total, and those that match `failed` as bad."""
        failed = re.compile(self.family.failed)
        bad = sum(count for outcome, count in gained.items() if failed.fullmatch(outcome))
        return Arm(total=sum(gained.values()), bad=bad)

    def count_requests(self, gained: Increases) -> RequestCounts:
        """Return all requests, and how many of them were rejected or failed."""
        arm = self.arm(gained)
        rejected = sum(n for outcome, n in gained.items() if REJECTED_OUTCOMES.fullmatch(outcome))
        return RequestCounts(arm.total, rejected, arm.bad)


@dataclass(frozen=True, slots=True)
class LatencyQuery:
    """Counts requests that were slower than the given bucket edges."""

    family: MetricFamily
    edges: tuple[float, ...]
    """The edges in seconds. The first is used for the arms."""

    def selector(self, revisions: Iterable[str], labels: Mapping[str, str]) -> str:
        """See `CounterQuery`. Client libraries write an edge of 1 s as 1 or 1.0."""
        written = (text for edge in self.edges for text in edge_label_values(edge))
        edges = "|".join(_escape_regex(text) for text in (*written, INF_BUCKET))
        return self.family.selector(revisions, labels, f'{BUCKET}=~"{edges}"')

    def problem(self, group: CounterGroup) -> str:
        """Report a bucket that is missing or duplicated."""
        for edge in self.edges:
            found = sum(text in group.members for text in edge_label_values(edge))
            if found != 1:
                return (
                    f"{self.family.metric} has {found} buckets with the boundary {edge:g} s instead"
                    " of one"
                )
        whole = INF_BUCKET in group.members
        return "" if whole else f"{self.family.metric} has no bucket {INF_BUCKET}"

    def arm(self, gained: Increases) -> Arm:
        """Count all requests, and those slower than the first edge as bad."""
        return Arm(total=gained.get(INF_BUCKET, 0), bad=self.slow(gained)[0])

    def slow(self, gained: Increases) -> tuple[int, ...]:
        """Return the number of slow requests at each edge."""
        total = gained.get(INF_BUCKET, 0)
        fast = (sum(gained.get(text, 0) for text in edge_label_values(edge)) for edge in self.edges)
        return tuple(total - count for count in fast)


@dataclass(frozen=True, slots=True)
class CustomCounterQuery:
    """Counts the events of a user-defined counter, regardless of its labels."""

    family: MetricFamily

    def selector(self, revisions: Iterable[str], labels: Mapping[str, str]) -> str:
        """See `CounterQuery`."""
        return self.family.selector(revisions, labels)

    def problem(self, group: CounterGroup) -> str:
        """Accept any counter."""
        return ""

    def arm(self, gained: Increases) -> Arm:
        """Count all events. A separate counter provides the bad ones."""
        return Arm(total=sum(gained.values()), bad=0)


@dataclass(frozen=True, slots=True)
class InputBinQuery:
    """Counts one revision's rows by field and profile bin.

    A revision has hundreds of these series, so each revision is fetched separately.
    """

    family: MetricFamily
    revision: str

    def selector(self, revisions: Iterable[str], labels: Mapping[str, str]) -> str:
        """See `CounterQuery`."""
        return self.family.selector((self.revision,), labels)

    def problem(self, group: CounterGroup) -> str:
        """Report a counter without the bin or field label."""
        if "" in group.members or not dict(group.labels).get(self.family.part):
            return (
                f"{self.family.metric} lacks the label {self.family.outcome} or the label for the"
                " input field"
            )
        return ""

    def arm(self, gained: Increases) -> Arm:
        """Count rows. Each row is in one bin of each field."""
        rows: Counter[str] = Counter()
        for name, count in gained.items():
            rows[name.partition(SEPARATOR)[0]] += count
        return Arm(total=max(rows.values(), default=0), bad=0)


def build_query(question: GateQuery, metrics: MetricNames) -> CounterQuery:
    """Return the counter query for a gate query.

    Raises:
        SpecError: The metric is unsupported or a required setting is missing.
    """
    if question.metric in {Metric.ERROR_RATE, Metric.SAMPLE_RATIO, Metric.REJECTION_RATE}:
        return ErrorQuery(metrics.requests)
    if question.metric == Metric.LATENCY_EXCEEDANCE:
        return LatencyQuery(metrics.seconds, (threshold_seconds(question),))
    if question.metric == Metric.FEATURE_DRIFT:
        return InputBinQuery(RUNTIME_BINS, question.candidate)
    raise SpecError(
        f"Prometheus does not provide the metric {question.metric}; it requires another data"
        " source",
        code="UnsupportedMetric",
    )

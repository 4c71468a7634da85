"""Queries about two revisions, and a source that reads an in-memory Prometheus."""

from collections.abc import Mapping
from typing import Any

from sluice_core.types import GateQuery, Window
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.queries import SELDON_V2
from sluice_operator.evidence.prometheus.settings import PrometheusConfig
from sluice_operator.evidence.prometheus.source import PrometheusCache, PrometheusEvidence

from support.prometheus.fleet import CANDIDATE, STABLE
from support.prometheus.memory import MemoryPrometheus

SECOND = 1_000


def question(**edit: Any) -> GateQuery:
    """An ErrorRate gate of both revisions."""
    given = {"gate": "errors", "metric": "ErrorRate", "comparison": "Relative"}
    return GateQuery(**{**given, "stable": STABLE, "candidate": CANDIDATE, **edit})


def source_on(
    memory: MemoryPrometheus,
    dialect=SELDON_V2,
    labels: Mapping[str, str] | None = None,
    warm_seconds: float = 0,
    refresh_seconds: float = 0,
) -> PrometheusEvidence:
    """A source without state, which by default fetches again for each query."""
    api = PrometheusClient(PrometheusConfig(url="http://prometheus.test"), memory, memory.monotonic)
    shared = PrometheusCache(api, refresh_seconds, warm_seconds=warm_seconds)
    return PrometheusEvidence(shared, dialect, labels)


def ask(source: PrometheusEvidence, **edit: Any) -> Window:
    """Return the window for one query."""
    (window,) = source.windows("churn", (question(**edit),))
    return window


def counts(window: Window) -> tuple[tuple[int, int], tuple[int, int]]:
    """The total and bad counts of both revisions, from a window without an error."""
    assert not window.error, window.error
    assert window.stable
    assert window.candidate
    return (
        (window.stable.total, window.stable.bad),
        (window.candidate.total, window.candidate.bad),
    )


class Scraped:
    """Scrapes of a Prometheus in memory, written one by one."""

    def __init__(self) -> None:
        self.memory = MemoryPrometheus()
        self.begin = self.memory.now

    def at(self, seconds: float) -> int:
        """The timestamp in milliseconds of that second of the scenario."""
        return self.begin + round(seconds * SECOND)

    def scrape(
        self, seconds: float, revision: str, took: float = 0, pod: str = "0", **codes: float
    ) -> None:
        """Add a scrape of a revision's pod. `c200=3` means three responses with status 200."""
        for code, value in codes.items():
            labels = {"model_internal": f"{revision}_1", "code": code[1:], "pod": pod}
            self.memory.add(
                "seldon_model_infer_total", labels, self.at(seconds), value, round(took * SECOND)
            )

    def both(self, seconds: float, stable: float, candidate: float) -> None:
        """Two pods, scraped together, without errors."""
        self.scrape(seconds, STABLE, c200=stable)
        self.scrape(seconds, CANDIDATE, c200=candidate)

    def go(self, seconds: float) -> None:
        """Set the clock to that second of the scenario."""
        self.memory.now = self.at(seconds)

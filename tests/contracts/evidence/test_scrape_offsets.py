"""A real Prometheus scrapes each target at its own moment, and a gate polls more often."""

from contextlib import closing

from sluice_core.api.v1alpha1 import Gate
from sluice_core.types import Verdict
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses, fill_gate
from sluice_judge.update import update
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.queries import SELDON_V2
from sluice_operator.evidence.prometheus.settings import PrometheusConfig
from sluice_operator.evidence.prometheus.source import PrometheusCache, PrometheusEvidence
from support.eventually import eventually
from support.prometheus.asking import ask
from support.prometheus.exporter import Exporter, exporter
from support.prometheus.fleet import CANDIDATE, STABLE
from support.prometheus.server import prometheus

TEST = build_hypotheses(fill_gate(Gate(name="errors", metric="ErrorRate")))


class Traffic:
    """Adds requests in each scrape, so that a busy machine leaves no scrape empty."""

    def __init__(self, pod: Exporter, revision: str, good: int, bad: int) -> None:
        self._counts = {
            pod.requests.labels(f"{revision}_1", code): count
            for code, count in (("200", good), ("500", bad))
        }
        pod.registry.register(self)

    def collect(self) -> list[object]:
        for counter, count in self._counts.items():
            counter.inc(count)
        return []


def test_every_window_has_both_revisions_and_tenfold_errors_are_found(tmp_path):
    cursor, evidence, windows = "", Evidence(), []

    def is_proven() -> bool:
        nonlocal cursor, evidence
        windows.append(ask(source, cursor=cursor))
        cursor, evidence = windows[-1].cursor, update(TEST, evidence, windows[-1])
        return evidence.verdict is Verdict.HARM

    with exporter() as old, exporter() as new:
        Traffic(old, STABLE, 199, 1)
        Traffic(new, CANDIDATE, 38, 2)
        with prometheus(tmp_path, [old.target, new.target], "500ms") as server:
            api = PrometheusClient(PrometheusConfig(url=server.url))
            with closing(PrometheusCache(api, 0, warm_seconds=1)) as cache:
                source = PrometheusEvidence(cache, SELDON_V2)
                eventually(is_proven, 30)
    counted = [(one.stable.total > 0, one.candidate.total > 0) for one in windows if not one.error]
    assert all(stable == candidate for stable, candidate in counted)

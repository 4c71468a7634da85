"""Every alert fires when it should and is unaffected by the replacement of a Pod.

promtool runs all scenarios of an alert at once. Each has its own namespace with a deployment
`churn`, so a rule that mixes namespaces also fails.
"""

import re
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import accumulate, product
from pathlib import Path
from typing import Any

import httpx
import pytest
import yaml
from sluice_monitor.runbook import RUNBOOK
from support.charts.helm import HelmError, alone, rendered
from support.eventually import eventually
from support.house import ROOT
from support.prometheus.alert_cases import CASES, STEP_SECONDS, Case, Series
from support.prometheus.alerting import FILES, Alertmanager
from support.prometheus.server import chart_promtool
from support.servers.webhook import listener

Json = dict[str, Any]
MINUTE = 60 // STEP_SECONDS
"""All times are numbers of steps."""
TROUBLE = 2 * MINUTE
GAP = 2 * MINUTE
MAX_DELAY = GAP + 2 * MINUTE
"""How long a replacement may delay an alert: the gap plus the new Pod's first samples."""
RECOVERY = 90 // STEP_SECONDS
"""How long an alert about an outage may outlast it."""
GROUPS = [
    group
    for name in ("recording.yaml", "alerting.yaml", "monitor.yaml")
    for group in yaml.safe_load((FILES / name).read_text())["groups"]
]
ALERTS = {rule["alert"]: rule for group in GROUPS for rule in group["rules"] if "alert" in rule}


@dataclass(frozen=True, slots=True, kw_only=True)
class Replacement:
    """How one process follows another."""

    gap: int
    """Negative if both run for a while."""
    pod: str = "new"
    has_stale_markers: bool = True


REPLACEMENTS = {
    "gap": Replacement(gap=GAP),
    "overlap": Replacement(gap=-MINUTE),
    "restart": Replacement(gap=MINUTE, pod="old"),
    "unmarked": Replacement(gap=1, has_stale_markers=False),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Story:
    """The scenario in one namespace."""

    namespace: str
    is_troubled: bool
    replacement: Replacement | None = None
    replaced_at: int = 0


def find_due(case: Case) -> int:
    """Return the latest time at which the alert must fire if no Pod is replaced."""
    return TROUBLE + int((case.minutes + 1) * MINUTE)


def find_end(case: Case) -> int:
    """Return an end time after any false alert and after the old Pod's last samples expire."""
    return find_due(case) + 7 * MINUTE


def list_stories(case: Case) -> Iterator[Story]:
    yield Story(namespace="troubled", is_troubled=True)
    due = find_due(case)
    moments = {"healthy": TROUBLE, "pending": due - 2 * MINUTE, "firing": due + 1}
    if not case.minutes:
        del moments["pending"]
    for name, replacement in REPLACEMENTS.items():
        for state, moment in moments.items():
            yield Story(
                namespace=f"{state}-{name}",
                is_troubled=state != "healthy",
                replacement=replacement,
                replaced_at=moment,
            )


def find_value(series: Series, story: Story, step: int) -> float | None:
    if story.is_troubled and step >= TROUBLE:
        return series.troubled
    gap = story.replacement.gap if story.replacement else 0
    if series.meanwhile is not None and 0 <= step - story.replaced_at < gap:
        return series.meanwhile
    return series.healthy


def list_samples(series: Series, story: Story, life: range) -> Iterator[float | None]:
    """Yield one process's samples. The first process was counting before the scenario began."""
    if life.start and story.is_troubled and series.needs_success:
        return
    total = 0.0 if life.start else 1000.0
    for age, step in enumerate(life):
        value = find_value(series, story, step)
        total += (value or 0) * STEP_SECONDS
        if life.start and age < len(series.at_start):
            yield series.at_start[age]
        else:
            yield total if series.is_counter and value is not None else value


def list_lives(series: Series, story: Story, end: int) -> list[tuple[str, range]]:
    """List the Pod of each process and the period in which it is scraped."""
    if not series.is_replaced:
        return [("other", range(end + 1))]
    if (replacement := story.replacement) is None:
        return [("old", range(end + 1))]
    second = range(story.replaced_at + replacement.gap, end + 1)
    return [("old", range(story.replaced_at)), (replacement.pod, second)]


def build_input(case: Case, series: Series, story: Story) -> Iterator[Json]:
    end, pods = find_end(case), {}
    is_marked = story.replacement is None or story.replacement.has_stale_markers
    for pod, life in list_lives(series, story, end):
        values, last = pods.setdefault(pod, ["_"] * (end + 2)), None
        for step, sample in enumerate(list_samples(series, story, life), life.start):
            values[step] = sample if sample is not None else "_" if last is None else "stale"
            last = sample
        if is_marked:
            values[life.stop] = "stale"
    for pod, values in pods.items():
        target = f'namespace="NAMESPACE",job="{case.job}",pod="{pod}",instance="{pod}:8082",'
        selector = series.selector.replace("{", "{" + target).replace("NAMESPACE", story.namespace)
        yield {"series": selector, "values": " ".join(map(str, values))}


def list_checks(name: str, case: Case, story: Story) -> Iterator[Json]:
    """List queries that must return nothing. Any result is labelled with its scenario."""
    end, of = find_end(case), f'alertname="{name}",{case.scope}="{story.namespace}"'
    firing, ever = f'ALERTS{{{of},alertstate="firing"}}', f"[{end * STEP_SECONDS}s]"
    if not story.is_troubled:
        yield expect_nothing(f"count_over_time({firing}{ever})", end)
        return
    if case.minutes:
        early = TROUBLE + int(case.minutes * MINUTE) - 1
        yield expect_nothing(f"count_over_time({firing}{ever})", early)
    is_delayed = story.replacement and story.replaced_at < find_due(case)
    yield expect_nothing(f"absent({firing})", find_due(case) + (MAX_DELAY if is_delayed else 0))
    # exactly one alert, whose `for` period started once and which is still active
    yield expect_nothing(f"count(count_over_time(ALERTS_FOR_STATE{{{of}}}{ever})) != 1", end)
    troubled = f"[{(end - TROUBLE) * STEP_SECONDS}s]"
    yield expect_nothing(f"changes(ALERTS_FOR_STATE{{{of}}}{troubled}) > 0", end)
    labels = {"alertname": name, "alertstate": "firing", case.scope: "NAMESPACE"} | case.labels
    shown = ",".join(f'{key}="{value}"' for key, value in labels.items())
    yield {
        "expr": f"count without (severity) ({firing})",
        "eval_time": f"{end * STEP_SECONDS}s",
        "exp_samples": [
            {"labels": f"{{{shown}}}".replace("NAMESPACE", story.namespace), "value": 1}
        ],
    }


def expect_nothing(query: str, step: int) -> Json:
    return {"expr": query, "eval_time": f"{step * STEP_SECONDS}s", "exp_samples": []}


def select_rules(name: str) -> list[Json]:
    """Select the alert and the recording rules it needs. All rules would take ten times as long."""
    rules = [ALERTS[name]]
    for rule in reversed([one for group in GROUPS for one in group["rules"] if "record" in one]):
        if any(rule["record"] in one["expr"] for one in rules):
            rules.insert(0, rule)
    return rules


def play(name: str, series: list[Json], checks: list[Json], folder: Path) -> None:
    run_promtool(select_rules(name), {"input_series": series, "promql_expr_test": checks}, folder)


def run_promtool(rules: list[Json], test: Json, folder: Path) -> None:
    step = f"{STEP_SECONDS}s"
    test = test | {"interval": step}
    files = {
        "rules.yaml": {"groups": [{"name": "rules", "rules": rules}]},
        "test.yaml": {"rule_files": ["rules.yaml"], "evaluation_interval": step, "tests": [test]},
    }
    for file, content in files.items():
        (folder / file).write_text(yaml.dump(content, Dumper=yaml.CSafeDumper))
    command = [str(chart_promtool()), "test", "rules", "test.yaml"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_every_alert_has_a_case() -> None:
    assert CASES.keys() == ALERTS.keys()


@pytest.mark.parametrize("name", CASES)
def test_an_alert_fires_once_however_its_pod_is_replaced(name: str, tmp_path: Path) -> None:
    case = CASES[name]
    stories = list(list_stories(case))
    series = [one for s in stories for each in case.series for one in build_input(case, each, s)]
    checks = [one for story in stories for one in list_checks(name, case, story)]
    play(name, series, checks, tmp_path)


@pytest.mark.parametrize(
    "name",
    [
        *("SluiceLedgerStoreFails", "SluiceLedgerAway", "SluiceIssuerUnreachable"),
        *("SluiceFallbackAnswers", "SluiceOutputsRefused", "SluiceMonitorBlind"),
        *("SluiceClientsUnauthorized", "SluiceClientsRateLimited"),
    ],
)
def test_an_alert_fires_during_an_outage_and_not_after_it(name: str, tmp_path: Path) -> None:
    case, series = CASES[name], []
    due = find_due(case)
    ends = {"short": due - 3 * MINUTE, "long": due + MINUTE}
    for (namespace, end), (number, one) in product(ends.items(), enumerate(case.series)):
        steps = range(find_end(case) + 1)
        values = [(one.troubled if TROUBLE <= step < end else one.healthy) or 0 for step in steps]
        if one.is_counter:
            values = list(accumulate(value * STEP_SECONDS for value in values))
        target = f'{{namespace="NAMESPACE",job="sluice",pod="{number * (not one.is_replaced)}",'
        selector = one.selector.replace("{", target).replace("NAMESPACE", namespace)
        series.append({"series": selector, "values": " ".join(map(str, values))})
    firing = f'ALERTS{{alertstate="firing",{case.scope}="%s"}}'
    checks = [
        expect_nothing(f"count_over_time({firing % 'short'}[1h])", find_end(case)),
        expect_nothing(f"absent({firing % 'long'})", due),
        expect_nothing(firing % "long", ends["long"] + RECOVERY),
    ]
    play(name, series, checks, tmp_path)


@pytest.mark.parametrize("kind", ["ConfigMap", "PrometheusRule"])
def test_every_alert_links_to_the_configured_runbook(kind: str, tmp_path: Path) -> None:
    url, is_rule = "https://wiki.example.org/ml%20ops/runbook/?a=1&b=2", kind == "PrometheusRule"
    values = alone(
        "prometheus", f'rules.runbookUrl="{url}"', f"rules.asPrometheusRule={str(is_rule).lower()}"
    )
    (body,) = (one for one in rendered(values) if one["kind"] == kind)
    files = [body["spec"]] if is_rule else map(yaml.safe_load, body["data"].values())
    groups = [group for file in files for group in file.get("groups", ())]
    links = {
        rule["alert"]: rule["annotations"]["runbook_url"]
        for group in groups
        for rule in group["rules"]
        if "alert" in rule
    }
    with_own_link = ("SluiceIncident", "SluiceRetrainingExhausted", "SluiceSkewUnchecked")
    of_monitor = {links.pop(name) for name in with_own_link}
    assert links == {name: f"{url}#{name.lower()}" for name in links}
    expected = {
        f"{RUNBOOK}#decay": f"{url}#decay",
        "https://own.example/a": "https://own.example/a",
    }
    rule = {"alert": "A", "expr": "x", "annotations": {"url": of_monitor.pop()}}
    alerts = [
        {"exp_labels": {"runbook": given}, "exp_annotations": {"url": link}}
        for given, link in expected.items()
    ]
    test = {
        "input_series": [{"series": f'x{{runbook="{one}"}}', "values": "1"} for one in expected],
        "alert_rule_test": [{"alertname": "A", "eval_time": "0s", "exp_alerts": alerts}],
    }
    assert not of_monitor
    run_promtool([rule], test, tmp_path)


@pytest.mark.parametrize("url", ["wiki/runbook", "https://wiki/a#b", "https://wiki/{{ . }}"])
def test_a_runbook_url_that_would_give_broken_links_is_rejected(url: str) -> None:
    with pytest.raises(HelmError, match=r"(?s)runbookUrl.*pattern"):
        rendered(alone("prometheus", f'rules.runbookUrl="{url}"'))


def test_without_a_gateway_only_lasting_failures_of_stable_alert(tmp_path: Path) -> None:
    series = []
    for name, role, failures in (
        ("broken", "stable", "0+9x60"),
        ("shadow", "candidate", "0+9x60"),
        ("quiet", "stable", "0x9 1x50"),
    ):
        labels = f'namespace="shop",deployment="{name}",revision="{name}-1"'
        series += [
            {"series": f'sluice_revision_info{{{labels},role="{role}"}}', "values": "1x60"},
            {"series": f'sluice_requests_total{{{labels},outcome="failed"}}', "values": failures},
        ]
    checks = [
        expect_nothing('absent(ALERTS{alertstate="firing",deployment="broken"})', 6 * MINUTE),
        expect_nothing('max_over_time(ALERTS{alertstate="firing",deployment!="broken"}[1h])', 60),
    ]
    play("SluiceRequestsFailing", series, checks, tmp_path)


@pytest.mark.parametrize("severity", ["warning", "critical"])
def test_an_alert_that_recurs_beside_another_is_sent_again(severity: str, tmp_path: Path) -> None:
    """Like Slack by default, the receiver is not told when an alert resolves."""

    def post(deployment: str, **times: str) -> None:
        labels = {"alertname": "SluiceRolledBack", "deployment": deployment, "severity": severity}
        address = f"http://127.0.0.1:{manager.port}/api/v2/alerts"
        httpx.post(address, json=[{"labels": labels, **times}], trust_env=False).raise_for_status()

    def count_sent() -> int:
        return sum(one["labels"]["deployment"] == "churn" for own in heard for one in own["alerts"])

    def recur() -> bool:
        post("churn", endsAt=datetime.now(UTC).isoformat())
        time.sleep(1.2)  # two group intervals
        post("churn")
        time.sleep(1.2)
        return count_sent() > 1

    with listener(200) as (url, heard):
        manager = Alertmanager(folder=tmp_path, webhook=url, sends_resolved=False)
        try:
            manager.start()
            post("fraud")
            post("churn")
            eventually(count_sent, 30)
            eventually(recur, 20)
        finally:
            manager.stop()


def test_the_short_failures_of_a_long_rolling_update_do_not_add_up(tmp_path: Path) -> None:
    pod = 'up{{namespace="shop",job="sluice",pod="{}"}}'.format
    series = [
        {"series": pod(n), "values": "_ " * n * MINUTE + "0x7 1x20 0 0 stale"} for n in range(20)
    ]
    checks = [expect_nothing("count_over_time(ALERTS[1h])", 30 * MINUTE)]
    play("SluiceModelServerUnseen", series, checks, tmp_path)


@pytest.mark.parametrize(
    ("name", "before", "after"),
    [
        ("SluiceFirstModelFails", 'phase{phase="Failed",', 'phase{phase="Initializing",'),
        (
            "SluiceRolledBack",
            'attempt_ended_seconds{outcome="RolledBack",',
            'attempt_ended_seconds{outcome="Promoted",',
        ),
    ],
)
def test_an_alert_that_bridges_gaps_resolves_as_soon_as_the_operator_reports_recovery(
    name: str, before: str, after: str, tmp_path: Path
) -> None:
    series = [
        {"series": f'sluice_deployment_{start}deployment="churn"}}', "values": values}
        for start, values in {before: "1x29 stale", after: "_x30 2"}.items()
    ]
    firing = 'ALERTS{alertstate="firing"}'
    checks = [expect_nothing(f"absent({firing})", 29), expect_nothing(firing, 30)]
    play(name, series, checks, tmp_path)


@pytest.mark.parametrize("name", CASES)
def test_an_alert_about_a_model_names_it_with_its_namespace(name: str) -> None:
    case, summary = CASES[name], ALERTS[name]["annotations"]["summary"]
    is_about_model = any(re.search("deployment=|model_internal", s.selector) for s in case.series)
    assert ("deployment" in case.labels) == is_about_model
    assert ("{{ $labels.namespace }}/{{ $labels.deployment }}" in summary) == is_about_model


@pytest.mark.parametrize("name", ALERTS)
def test_an_alert_is_documented_and_links_to_its_runbook_section(name: str) -> None:
    assert f"`{name}`" in (ROOT / "docs" / "operations" / "alerts.md").read_text()
    if (link := ALERTS[name]["annotations"]["runbook_url"]) != "{{ $labels.runbook }}":
        assert link == f"docs/operations/runbook.md#{name.lower()}"
        assert f"\n### {name}\n" in (ROOT / "docs" / "operations" / "runbook.md").read_text()

"""Every panel shows metrics that the real programs export, for the selected deployment only."""

import json
import re
import subprocess
from collections.abc import Iterator
from itertools import product
from pathlib import Path
from typing import Any

import pytest
import yaml
from sluice_core.phase import DEGRADED, Phase
from sluice_core.types import Verdict
from support.charts.helm import CHARTS
from support.prometheus.alert_cases import CASES
from support.prometheus.alerting import FILES
from support.prometheus.server import chart_promtool

Json = dict[str, Any]
BOARDS = {
    path.stem: json.loads(path.read_text())
    for path in sorted((CHARTS / "grafana-dashboards" / "files").glob("*.json"))
}
SCRAPED = re.findall(r"(?m)^\w.*", Path(__file__).with_name("scraped_series.txt").read_text())
NAMESPACES, DEPLOYMENTS = ("shop", "bank"), ("churn", "churn-eu")
EVERYTHING = {"namespace": ".*", "release_namespace": ".*", "deployment": ".*"}
CHOSEN = {"namespace": "shop", "release_namespace": "shop", "deployment": "churn"}
NOTHING = dict.fromkeys(EVERYTHING, "other")
VARIABLE = re.compile(r"\$([a-z_]+)")


def list_input() -> Iterator[Json]:
    """List each series for both deployments in both namespaces. Counters rise and gauges are 1."""
    selectors = {
        line.replace("churn", name).replace("{", f'{{namespace="{namespace}",pod="a",')
        for line, namespace, name in product(SCRAPED, NAMESPACES, DEPLOYMENTS)
    }
    for selector in sorted(selectors):
        is_counter = re.match(r"envoy_|\w+_(total|bucket|sum|count|errors)\{", selector)
        yield {"series": selector, "values": "0+15x8" if is_counter else "1x8"}


def fill(query: str, variables: dict[str, str]) -> str:
    """Substitute variables as Grafana does."""
    return VARIABLE.sub(lambda one: (variables | {"__rate_interval": "1m"})[one[1]], query)


def expect(query: str, samples: dict[str, int]) -> Json:
    found = [{"labels": labels, "value": value} for labels, value in samples.items()]
    return {"expr": query, "eval_time": "2m", "exp_samples": found}


def list_checks(board: Json) -> Iterator[Json]:
    offered = {one["name"] for one in board["templating"]["list"]}
    copies = len(NAMESPACES) * (len(DEPLOYMENTS) if "deployment" in offered else 1)
    for panel, target in ((one, each) for one in board["panels"] for each in one["targets"]):
        assert set(VARIABLE.findall(target["expr"])) <= offered | {"__rate_interval"}
        chosen, everything = (fill(target["expr"], one) for one in (CHOSEN, EVERYTHING))
        if panel["type"] == "stat":
            yield expect(f"count({everything})", {"{}": 1})
            yield expect(f"({fill(target['expr'], NOTHING)}) != 0", {})
            continue
        yield expect(f"group by (namespace) ({chosen})", {'{namespace="shop"}': 1})
        yield expect(f"count({everything}) / count({chosen})", {"{}": copies})
        labels = list_shown_labels(panel, target)
        yield expect(f"max(count by ({', '.join(labels)}) ({everything}))", {"{}": 1})
        if model := next((one for one in labels if one in {"model", "stable"}), ""):
            yield expect(f"group by ({model}) ({chosen})", {f'{{{model}="churn/3"}}': 1})


def list_shown_labels(panel: Json, target: Json) -> list[str]:
    if panel["type"] == "table":
        return list(panel["transformations"][0]["options"]["renameByName"])
    return re.findall(r"\{\{(\w+)}}", target["legendFormat"])


def list_offers(board: Json) -> Iterator[Json]:
    for variable in board["templating"]["list"][1:]:
        found = re.fullmatch(r"label_values\((.+), (\w+)\)", variable["query"]["query"])
        assert found
        selector, label = found.groups()
        values = DEPLOYMENTS if label == "deployment" else NAMESPACES
        offers = {f'{{{label}="{value}"}}': 1 for value in values}
        yield expect(f"group by ({label}) ({fill(selector, CHOSEN)})", offers)


@pytest.mark.parametrize("name", BOARDS)
def test_every_panel_has_separate_lines_for_each_deployment(name: str, tmp_path: Path) -> None:
    checks = [*list_checks(BOARDS[name]), *list_offers(BOARDS[name])]
    test = {
        "rule_files": [str(FILES / "recording.yaml"), str(FILES / "alerting.yaml")],
        "evaluation_interval": "1m",
        "tests": [
            {"interval": "15s", "input_series": list(list_input()), "promql_expr_test": checks}
        ],
    }
    (tmp_path / "test.yaml").write_text(yaml.dump(test, Dumper=yaml.CSafeDumper))
    command = [str(chart_promtool()), "test", "rules", "test.yaml"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def find_panel(board: str, title: str) -> Json:
    return next(one for one in BOARDS[board]["panels"] if one["title"] == title)


@pytest.mark.parametrize(
    ("title", "states", "colors"),
    [
        ("Phase", {*Phase, "Paused", DEGRADED}, {"Healthy": "green", DEGRADED: "red"}),
        ("Gate verdicts", set(Verdict), {Verdict.SAFE: "green", Verdict.HARM: "red"}),
    ],
)
def test_every_state_is_drawn_with_its_name_and_colour(
    title: str, states: set[str], colors: dict[str, str]
) -> None:
    panel = find_panel("rollouts", title)
    shown = panel["fieldConfig"]["defaults"]["mappings"][0]["options"]
    numbered = re.findall(
        r'(\d+) \* group .*?(?:phase|verdict)="(\w+)"', panel["targets"][0]["expr"]
    )
    assert dict(numbered) == {number: one["text"] for number, one in shown.items()}
    assert {state for _, state in numbered} == states
    assert colors.items() <= {one["text"]: one["color"] for one in shown.values()}.items()


@pytest.mark.parametrize("name", BOARDS)
def test_a_dashboard_starts_with_a_full_row_of_figures(name: str) -> None:
    top = [one for one in BOARDS[name]["panels"] if one["gridPos"]["y"] == 0]
    assert {one["type"] for one in top} == {"stat"}
    assert sum(one["gridPos"]["w"] for one in top) == 24


def parse_names(selector: str) -> set[str]:
    """Return the names of the metric and its labels."""
    return {selector.partition("{")[0], *re.findall(r'(\w+)="', selector)}


@pytest.mark.parametrize("name", CASES)
def test_an_alert_is_tested_with_metrics_and_labels_that_are_really_scraped(name: str) -> None:
    for series in CASES[name].series:
        assert any(parse_names(series.selector) <= parse_names(one) for one in SCRAPED), series

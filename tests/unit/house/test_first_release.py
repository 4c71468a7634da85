"""Everything in the first release's reference and charts is still supported."""

import json
import re
import tarfile
from collections.abc import Iterator, Mapping
from importlib.util import find_spec
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import yaml
from prometheus_client import CollectorRegistry
from sluice_cli.main import app
from sluice_core.api.scalars import DURATION
from sluice_ledger.server import metrics as ledger_metrics
from sluice_ledger.server.app import make_app
from sluice_ledger.server.settings import settings_of
from sluice_operator.controller import metrics as operator_metrics
from sluice_operator.controller.settings import Settings
from support.admission.schema_comparison import find_losses, inline
from support.house import ROOT
from typer import Context
from typer.cli import get_docs_for_click
from typer.main import get_command

REFERENCE = Path(__file__).with_name("earlier") / "reference-0.1.0-3f53815.tgz"
"""`docs/reference`, and its ledger's response at `/v1/openapi.json`."""
CHARTS = ROOT / "tests" / "charts" / "earlier" / "sluice-0.1.0-3f53815.tgz"
PAGES = ROOT / "docs" / "reference"
WITHOUT_DAYS = r"^(([0-9]{1,6}(\.[0-9]{1,3})?(h|m|s))|([0-9]{1,6}ms)){1,4}$"
"""The released pattern of durations, which today's pattern extends."""
ALL_UNITS = r"^\b(\d+w)?(\d+d)?(\d+h)?(\d+m)?(\d+s)?$"
"""The pattern of durations in chart values, each of which took only some units before."""
HARMLESS = {
    ".source.separator: default is None": "a comma, unless the file has another",
    ".joins[].source.separator: default is None": "a comma, unless the file has another",
    ".estimator.class: default is ": "it was required, and a function can now replace it",
    ".spec.model.replicas: default is None": "one, unless an autoscaler says more",
    ".spec.rollback: default is {'bake': '30m', 'onLateHarm': None, 'scoring': None}": (
        "the same bake, and two new fields"
    ),
    ".spec.backend.isolation: default is Auto": "a safer default, with an upgrade step",
    **{
        f".spec.backend: default is {{'type': 'SeldonV2', 'isolation': 'Auto', {rest}}}": "the same"
        for rest in ("'ingress': 'Istio'", "'server': None, 'ingress': 'Istio'")
    },
    r".spec.gates[].margin: pattern is ^[0-9]{1,9}(\.[0-9]{1,6})?$": "it took 5 digits before",
    r".settings.ledger: pattern is ^([^{}\s]|\{\{.*\}\}|\{namespace\})*$": "one more alternative",
    r".split.gap: pattern is ^(\d+(\.\d+)?(ms|[smhdw]))+$": "also fractions and milliseconds",
    r".database.name: pattern is ^\w[\w.-]{0,62}$": "more characters",
    r".database.user: pattern is ^\w[\w.@-]{0,127}$": "more characters",
    **{
        rf".settings.{url}: pattern is ^(https?://([^{{}}\s]|\{{\{{.*\}}\}}|\{{namespace\}})+)?$": (
            "one more alternative"
        )
        for url in ("mlflowUrl", "prometheusUrl")
    },
}
"""Differences that reject no document, each with the reason."""


def unpack(archive: Path) -> dict[str, str]:
    """Return the text of every file in the archive by path."""
    with tarfile.open(archive) as packed:
        files = [member for member in packed if member.isfile()]
        return {file.name: packed.extractfile(file).read().decode() for file in files}


@pytest.fixture(scope="module")
def reference() -> dict[str, str]:
    return {Path(name).name: text for name, text in unpack(REFERENCE).items()}


@pytest.fixture(scope="module")
def charts() -> dict[str, str]:
    return unpack(CHARTS)


def options(page: str) -> dict[str, dict[str, set[str]]]:
    """The options of each command, with their names and choices."""
    found = {}
    for command in page.split("\n## ")[1:]:
        for part in command.split("\n### "):
            name = part.partition("\n")[0].strip("`")
            lines = re.findall(r"^\* `(-[^`]+)`", part, re.MULTILINE)
            found[name] = {
                line.split()[0].strip(","): {*re.findall(r"[\w-]+", line)} for line in lines
            }
    return found


def test_every_command_and_option_still_exists(reference):
    root = get_command(app)
    now = options(
        get_docs_for_click(obj=root, ctx=Context(root, info_name="sluice"), name="sluice")
    )
    before = options(reference["cli.md"])
    assert len(before) > 25
    for command, known in before.items():
        for option, words in known.items():
            assert words <= now.get(command, {}).get(option, set()), f"{command} {option}"


@pytest.mark.parametrize("name", ["sluice-yaml.schema.json", "modeldeployment.schema.json"])
def test_every_document_is_accepted_and_means_the_same(reference, name):
    before = reference[name].replace(json.dumps(WITHOUT_DAYS), json.dumps(DURATION))
    losses = find_losses(json.loads(before), json.loads((PAGES / name).read_text()))
    assert [loss for loss in losses if loss not in HARMLESS] == []


def test_every_value_of_a_chart_is_accepted(charts):
    schemas = [name for name in charts if name.endswith("values.schema.json")]
    assert len(schemas) > 8
    for name in schemas:
        now = ROOT / "helm" / Path(name).parent.name / "values.schema.json"
        losses = find_losses(json.loads(charts[name]), json.loads(now.read_text()))
        losses = [loss for loss in losses if not loss.endswith(f"pattern is {ALL_UNITS}")]
        assert [loss for loss in losses if loss not in HARMLESS] == [], name


def list_columns(version):
    """The printer columns of `-o wide`, without their help texts."""
    columns = version.get("additionalPrinterColumns", [])
    return [one | {"description": "", "priority": 1} for one in columns]


@pytest.mark.slow
def test_every_kind_has_its_names_columns_and_fields(charts):
    definitions = [name for name in charts if "/operator/files/definitions/" in name]
    assert len(definitions) == 5
    for name in definitions:
        now = ROOT / "helm" / "operator" / "files" / "definitions" / Path(name).name
        released = charts[name].replace(WITHOUT_DAYS, DURATION)
        before, after = (yaml.safe_load(text)["spec"] for text in (released, now.read_text()))
        assert before["names"] == after["names"]
        (old,), (new,) = before["versions"], after["versions"]
        columns = list_columns(new)
        assert [one for one in list_columns(old) if one not in columns] == []
        losses = find_losses(*(one["schema"]["openAPIV3Schema"] for one in (old, new)))
        assert [loss for loss in losses if loss not in HARMLESS] == []


@pytest.mark.parametrize("name", ["conditions-and-events.md", "operator-settings.md"])
def test_every_phase_condition_event_and_variable_still_exists(reference, name):
    before, now = (
        {*re.findall(r"^\| `(\w+)`", page, re.MULTILINE)}
        for page in (reference[name], (PAGES / name).read_text())
    )
    assert len(before) > 15
    assert before <= now


def test_the_ledger_is_configured_by_the_same_variables():
    given = {
        "DATABASE": "postgresql+psycopg://sluice@127.0.0.1:5432/ledger",
        "TOKENS_FILE": "/etc/sluice/tokens.json",
        "PORT": "8080",
        "BIND": "0.0.0.0",
        "RETENTION_DAYS": "30",
        "BODY_BYTES": "8388608",
        "WAITING_BYTES": "67108864",
        "COMMIT_RECORDS": "20000",
        "GRACE_SECONDS": "20",
        "LOG_LEVEL": "INFO",
    }
    assert settings_of({f"SLUICE_LEDGER_{name}": value for name, value in given.items()})


def operations(document: Mapping[str, Any]) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """The operations of a service."""
    for path, methods in inline(document, document)["paths"].items():
        for method, operation in methods.items():
            yield f"{method} {path}", operation


def json_of(message: Mapping[str, Any]) -> Mapping[str, Any]:
    return message.get("content", {}).get("application/json", {}).get("schema", {})


def test_the_ledger_accepts_every_request_and_returns_every_field(reference):
    service = SimpleNamespace(metrics=ledger_metrics.Metrics(), connection=None)
    now = dict(operations(make_app(service).openapi()))
    before = dict(operations(json.loads(reference["ledger-openapi.json"])))
    assert len(before) > 15
    for name, operation in before.items():
        questions = [
            {one["name"]: one["required"] for one in each.get("parameters", ())}
            for each in (operation, now[name])
        ]
        assert questions[0].items() <= questions[1].items(), name
        bodies = (json_of(each.get("requestBody", {})) for each in (operation, now[name]))
        assert find_losses(*bodies) == [], name
        answers = (json_of(each["responses"]["200"]) for each in (operation, now[name]))
        assert [loss for loss in find_losses(*answers) if "is gone" in loss] == [], name


def labels_by_metric(registry: CollectorRegistry) -> dict[str, tuple[str, ...]]:
    """The label names of each metric that stores its own values."""
    return {
        name: collector._labelnames
        for collector, names in registry._collector_to_names.items()
        if hasattr(collector, "_labelnames")
        for name in names
    }


def test_metrics_have_their_names_and_labels():
    of_operator = labels_by_metric(operator_metrics.Metrics(Settings()).registry)
    of_ledger = labels_by_metric(ledger_metrics.Metrics().registry)
    assert (
        of_operator.items()
        >= {
            "sluice_turns_total": ("result",),
            "sluice_turn_seconds_bucket": (),
            "sluice_records_total": ("result",),
            "sluice_leading": (),
            "sluice_queue_length": (),
            "sluice_queue_oldest_seconds": (),
            "sluice_deployments": ("phase",),
            "sluice_settings_info": (),
        }.items()
    )
    assert (
        of_ledger.items()
        >= {
            "sluice_ledger_records_total": ("kind", "fate"),
            "sluice_ledger_requests_total": ("path", "status"),
            "sluice_ledger_waiting_bytes": (),
            "sluice_ledger_commit_seconds_bucket": (),
            "sluice_ledger_commit_records_bucket": (),
            "sluice_ledger_store_errors_total": (),
            "sluice_ledger_dropped_days_total": (),
        }.items()
    )


@pytest.mark.parametrize(
    "module",
    [
        "sluice.services.kubeflow_ui.register",
        "sluice.services.training.worker",
        "sluice_console.__main__",
        "sluice_ledger.server.__main__",
        "sluice_monitor.__main__",
        "sluice_monitor.retraining.worker",
        "sluice_operator.controller.__main__",
        "sluice_operator.notifications.__main__",
        "sluice_streams.__main__",
    ],
)
def test_a_program_that_charts_and_clients_start_still_exists(module):
    assert find_spec(module)

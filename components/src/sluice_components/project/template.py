"""The project file that `sluice init` writes, and its JSON Schema, from the field docstrings."""

import textwrap
from collections.abc import Iterator
from typing import Any, Final

from sluice_components.project.config import Project

SCHEMA_FILE: Final = "sluice.schema.json"
"""Name of the JSON Schema next to the project file, for validation and completion in editors."""
_WIDTH: Final = 96

SNIPPETS: Final = {
    "name": "name: {name}",
    "source": "source: {{path: raw/customers.csv}}",
    "joins": (
        "#joins: [{{source: {{path: raw/plans.csv}}, on: [plan], columns: [price],"
        " rename: {{price: plan_price}}}}]"
    ),
    "views": (
        "#views: [{{name: support, source: {{path: raw/tickets.csv}}, key: [plan], time: opened_at,"
        ' aggregates: [{{name: tickets_7d, count: "*", over: 7d}}]}}]'
    ),
    "steps": "#steps: []  # such as [{{function: cleaning.drop_test_accounts}}]",
    "schema": """\
schema:
- {{name: signed_up, type: timestamp}}
- {{name: plan, type: string, categories: [basic, family, business]}}
- {{name: age, type: integer, minimum: 0, maximum: 120}}
- {{name: monthly_minutes, type: float, nullable: true, max_missing: 0.2, minimum: 0}}
- {{name: months_stayed, type: integer, nullable: true, minimum: 0}}
#- {{name: customer_id, type: string, personal: true}}
#- {{name: email, type: string, personal: true}}
#- {{name: plan_price, type: float, nullable: true}}
#- {{name: tickets_7d, type: integer}}
""",
    "max_quarantined": "#max_quarantined: 0.1",
    "quality": (
        "#quality: {{unique: [[signed_up, plan]], compare: [age >= 18], mean: {{age: [30, 60]}},"
        " freshness: 7d}}"
    ),
    "target": "target: {{column: months_stayed, above: 12, name: loyal}}",
    "objective": "#objective: {{goal: classify}}",
    "entity": "#entity: [signed_up, plan]",
    "subject": "#subject: customer_id",
    "mask": "#mask: [email]",
    "pseudonymize": "#pseudonymize: [customer_id]",
    "time": "time: signed_up",
    "label_delay": "#label_delay: 30d",
    "window": "#window: {{start: 2024-01-01, end: 2025-01-01}}",
    "features": """\
features:
  numeric: [age, monthly_minutes]
  categorical: [plan]
  unseen: ignore""",
    "split": "split: {{method: temporal, holdout: 0.2, gap: 0s}}",
    "reserve": "#reserve: {{share: 0.1}}",
    "reviewed": "#reviewed: {{deployment: {name}}}",
    "estimator": """\
estimator:
  class: sklearn.linear_model.LogisticRegression
  parameters: {{C: 1.0, max_iter: 500}}""",
    "tune": (
        "#tune: {{method: bayesian, trials: 50, minutes: 10, estimators: [{{class:"
        " sklearn.linear_model.LogisticRegression, parameters: {{C: {{low: 0.01, high: 100, log:"
        " true}}, max_iter: 500}}}}]}}"
    ),
    "refit": "refit: true",
    "refit_window": "#refit_window: auto",
    "acceptance": """\
acceptance:
- {{metric: roc_auc, minimum: 0.6}}
- {{metric: brier, maximum: 0.25}}""",
    "serving_test": "#serving_test: {{requests_per_second: 20, duration: 10s}}",
    "champion": "#champion: {{reject: worse}}",
    "checks": """\
checks:
  constant: true
#  baseline: {{metric: roc_auc}}
#  stability: {{maximum: 0.05}}
#  fairness: {{true_positive_rate: 0.1}}
#  leakage: {{share: 0.95}}""",
    "slices": "slices: [plan]",
    "protected": "#protected: [age]",
    "register": "register: {{alias: challenger}}",
    "seed": "seed: 7",
    "engine": "#engine: {{duckdb: {{memory: 2GiB}}, sample: 1000000}}",
}
"""An example for each top-level key.

Lines that start with `#` followed by zero or two spaces are optional settings. The file is also
valid when they are uncommented.
"""


def commented_template(name: str, schema_file: str = SCHEMA_FILE) -> str:
    """Return a valid project file with comments that describe each key and the optional ones."""
    schema = project_json_schema()
    blocks = [
        "\n".join([*_comment(schema, schema["properties"][key]), snippet.format(name=name).strip()])
        for key, snippet in SNIPPETS.items()
    ]
    head = f"# yaml-language-server: $schema={schema_file}\n# {schema['description']}"
    return "\n\n".join([head, *blocks]) + "\n"


def _comment(schema: dict[str, Any], node: dict[str, Any]) -> Iterator[str]:
    yield from _wrapped(describe_key(schema, node), "# ")
    for section in _sections(schema, node):
        for key, child in section["properties"].items():
            meaning = describe_key(schema, child)
            if "const" in child:  # a union tag: describe the variant that it selects
                meaning = f"{child['const']}: {section['description']}"
            yield from _wrapped(f"{key}: {meaning}" if meaning else key, "#   ")


def _sections(schema: dict[str, Any], node: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield the section schemas under a key, whether it holds one section, a union or a list."""
    if "$ref" in node:
        definition = schema["$defs"][node["$ref"].rpartition("/")[2]]
        yield from [definition] if "properties" in definition else []
    for option in (*node.get("anyOf", ()), *node.get("oneOf", ())):
        yield from _sections(schema, option)
    if "items" in node:
        yield from _sections(schema, node["items"])


def _wrapped(text: str, indent: str) -> list[str]:
    return textwrap.wrap(
        " ".join(text.split()),
        width=_WIDTH,
        initial_indent=indent,
        subsequent_indent=f"{indent}  ",
        break_on_hyphens=False,
    )


def project_json_schema() -> dict[str, Any]:
    """Return the JSON Schema. It covers types and limits, but not cross-section checks."""
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        **Project.model_json_schema(by_alias=True),
        "title": "sluice.yaml",
    }


def describe_key(schema: dict[str, Any], node: dict[str, Any]) -> str:
    """Return the description of a key on one line.

    Pydantic omits a field's description if it equals that of its section, so this falls back to the
    section's description.
    """
    section = schema["$defs"].get(node.get("$ref", "").rpartition("/")[2], {})
    return " ".join((node.get("description") or section.get("description") or "").split())

"""Every generated file of the charts."""

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from types import MappingProxyType

from pydantic import BaseModel
from sluice_core.api.crd import RESOURCES

from tools.chart import dashboard, definition, gateway, right
from tools.chart.readme import readme, umbrella_readme
from tools.chart.stack_values import PARTS
from tools.chart.team_values import TeamValues
from tools.chart.text import schema_text, umbrella_schema, umbrella_text, values_text
from tools.chart.umbrella import Umbrella

SOURCE = "tools/chart/"


def _chart(name: str, model: type[BaseModel]) -> Iterator[tuple[str, Callable[[], str]]]:
    yield f"helm/{name}/values.yaml", lambda: values_text(model(), source=SOURCE)
    yield f"helm/{name}/values.schema.json", partial(schema_text, model, source=SOURCE)
    yield f"helm/{name}/README.md", lambda: readme(name, model(), source=SOURCE)


def _umbrella() -> Iterator[tuple[str, Callable[[], str]]]:
    yield "helm/sluice/values.yaml", lambda: umbrella_text(Umbrella(), source=SOURCE)
    yield "helm/sluice/README.md", lambda: umbrella_readme(Umbrella(), source=SOURCE)
    yield "helm/sluice/values.schema.json", partial(umbrella_schema, Umbrella, source=SOURCE)
    yield "helm/sluice/templates/_rights.tpl", partial(right.deploy_rules, "sluice")


def _operator() -> Iterator[tuple[str, Callable[[], str]]]:
    for resource in RESOURCES:
        path = f"helm/operator/files/definitions/{resource.plural}.yaml"
        yield path, partial(definition.kind, resource)
    yield "helm/operator/files/policy/rolloutactions.yaml", definition.policy
    yield "helm/operator/files/policy/roles.yaml", definition.roles
    yield "helm/operator/templates/_rights.tpl", right.rules
    yield "helm/operator/templates/_monitor_rights.tpl", right.monitor_rules


def _kfp() -> Iterator[tuple[str, Callable[[], str]]]:
    for spec in definition.KFP_KINDS:
        path = f"helm/kfp/files/definitions/{spec.plural}.yaml"
        yield path, partial(definition.open_kind, spec)
    yield "helm/kfp/templates/_rights.tpl", partial(right.deploy_rules, "kfp")


def _dashboards() -> Iterator[tuple[str, Callable[[], str]]]:
    for board in dashboard.BOARDS:
        path = f"helm/grafana-dashboards/files/{board.name}.json"
        yield path, partial(dashboard.text, board)


TARGETS: Mapping[str, Callable[[], str]] = MappingProxyType(
    dict(_umbrella())
    | dict(_operator())
    | dict(_kfp())
    | {"helm/seldon/files/gateway.json": gateway.format_defaults}
    | dict(_dashboards())
    | dict(_chart("team", TeamValues))
    | {path: make for name, model in PARTS.items() for path, make in _chart(name, model)}
)

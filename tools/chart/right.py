"""Render RBAC rules as chart templates, from the permission tables in the source code."""

from collections.abc import Iterable, Iterator
from typing import Any

import yaml
from sluice_components.rbac import pipeline_runner_objects
from sluice_monitor.server import rbac as monitor
from sluice_operator.kube.rbac import (
    PERMISSIONS,
    build_gateway_rules,
    build_rules,
    build_server_rules,
    build_stream_rules,
    build_verdict_rules,
    cluster_role,
    lease_role,
)

from tools.page.mark import SENTENCE

SOURCE = "operator/src/sluice_operator/kube/rbac.py"


def rules() -> str:
    """Return the operator's cluster-scoped, namespaced, Lease and optional rules."""
    everywhere = cluster_role()["rules"]
    lists = {
        "clusterRules": [rule for rule in everywhere if not _namespaced(rule)],
        "namespaceRules": [rule for rule in everywhere if _namespaced(rule)],
        "leaseRules": lease_role()["rules"],
        "gatewayRules": build_gateway_rules(),
        "verdictRules": build_verdict_rules(),
        "streamRules": build_stream_rules(),
        "serverRules": build_server_rules(),
    }
    texts = "\n".join(_definition(f"operator.{name}", rules) for name, rules in lists.items())
    return f"{_mark(SOURCE)}\n{texts}"


def monitor_rules() -> str:
    """Return the monitor's rules for watched namespaces, the Lease and retraining."""
    lists = {
        "namespaceRules": build_rules(one for one in monitor.PERMISSIONS if not one.lease_only),
        "leaseRules": build_rules(one for one in monitor.PERMISSIONS if one.lease_only),
        "retrainingRules": build_rules(monitor.RETRAINING_PERMISSIONS),
    }
    texts = "\n".join(_definition(f"monitor.{name}", rules) for name, rules in lists.items())
    return f"{_mark('apps/monitor/src/sluice_monitor/server/rbac.py')}\n{texts}"


def deploy_rules(chart: str) -> str:
    """Return the ModelDeployment permissions of pipeline Pods, as a template of `chart`."""
    role, _ = pipeline_runner_objects()
    source = "components/src/sluice_components/rbac.py"
    return f"{_mark(source)}\n{_definition(f'{chart}.deployRules', role['rules'])}"


def _mark(source: str) -> str:
    return f"{{{{- /* {SENTENCE}. Source: {source} */ -}}}}"


def _namespaced(rule: dict[str, Any]) -> bool:
    """Return whether all resources in a rule are namespaced.

    Raises:
        ValueError: The rule mixes namespaced and cluster-scoped resources.
    """
    answers = set(_answers(rule))
    if len(answers) != 1:
        raise ValueError(f"rule mixes namespaced and cluster-scoped resources: {rule}")
    return answers.pop()


def _answers(rule: dict[str, Any]) -> Iterator[bool]:
    for permission in PERMISSIONS:
        if permission.resource in rule["resources"] and permission.kind.group in rule["apiGroups"]:
            yield permission.kind.namespaced


def _definition(name: str, rules: Iterable[dict[str, Any]]) -> str:
    text = yaml.safe_dump(list(rules), sort_keys=False, width=100)
    return f'{{{{- define "{name}" -}}}}\n{text}{{{{- end }}}}\n'

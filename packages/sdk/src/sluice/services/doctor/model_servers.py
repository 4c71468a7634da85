"""Checks the template and the Pods of the Kubernetes backend."""

from collections.abc import Iterator

from sluice_operator.kube.rbac import SERVER_TEMPLATE

from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import CHART_NAME, Installation
from sluice.services.doctor.reader import Unknown
from sluice.services.doctor.result import CheckResult, ResultFactory
from sluice.services.doctor.workloads import find_pod_problem

RESULT = ResultFactory(Group.SELDON)
_SELECTOR = f"{CHART_NAME}={SERVER_TEMPLATE}"


def check_model_servers(installation: Installation) -> Iterator[CheckResult]:
    """Check that revisions can be started, and that none of their Pods is stuck."""
    subject = f"podtemplate {SERVER_TEMPLATE}"
    templates = installation.listed("v1", "podtemplates", _SELECTOR)
    if isinstance(templates, Unknown):
        yield RESULT.unknown(subject, templates, installation.commands)
    elif templates:
        yield RESULT.ok(subject, "the Kubernetes backend is installed")
    else:
        message = f"not in namespace {installation.namespace}, so no model can be started there"
        step = installation.upgrade("--set", "seldon.enabled=true", chart="sluice")
        yield RESULT.failure(subject, message, step)
    pods = installation.listed("v1", "pods", _SELECTOR)
    if isinstance(pods, Unknown):
        yield RESULT.unknown("model servers", pods, installation.commands)
        return
    for problem in filter(None, map(find_pod_problem, pods)):
        report = RESULT.warning if installation.is_new(problem.since) else RESULT.failure
        step = installation.commands.describe("pod", problem.pod)
        yield report(f"pod {problem.pod}", problem.message, step)

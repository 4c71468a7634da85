"""Checks the template and the Pods of the Kubernetes backend."""

from collections.abc import Iterator, Mapping

from sluice_kube.resources import name_of
from sluice_operator.backend.kubernetes.relays import (
    ALLOWED_ANNOTATION,
    IMAGE_TEMPLATE,
    LOCATION_ANNOTATION,
    URL_TEMPLATE,
    describe_unlisted,
    name_template,
)
from sluice_operator.backend.objects import annotation
from sluice_operator.kube.rbac import SERVER_TEMPLATE

from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import CHART_NAME, Installation
from sluice.services.doctor.reader import Plain, Unknown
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
    elif SERVER_TEMPLATE in map(name_of, templates):
        yield RESULT.ok(subject, "the Kubernetes backend is installed")
        yield from _check_allowlists({name_of(one): one for one in templates}, installation)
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


def _check_allowlists(
    templates: Mapping[str, Plain], installation: Installation
) -> Iterator[CheckResult]:
    for name in (URL_TEMPLATE, IMAGE_TEMPLATE):
        if name in templates and (entries := annotation(templates[name], ALLOWED_ANNOTATION)):
            yield RESULT.ok(f"podtemplate {name}", f"allows {', '.join(entries.split())}")
    workloads = installation.listed("apps/v1", "deployments", _SELECTOR)
    if isinstance(workloads, Unknown):
        yield RESULT.unknown("relays", workloads, installation.commands)
        return
    for one in workloads:
        location = annotation(one, LOCATION_ANNOTATION)
        if problem := location and describe_unlisted(
            location, templates.get(name_template(location))
        ):
            message, step = f"still runs, but {problem}", installation.commands.values()
            yield RESULT.warning(f"deployment {name_of(one)}", message, step)

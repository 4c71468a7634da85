"""Checks that the Kubeflow Pipelines API responds and matches the client's version."""

from collections.abc import Iterator
from importlib.metadata import version

from sluice.services.doctor.group import Group
from sluice.services.doctor.images import parse_image_tag
from sluice.services.doctor.installation import Installation, get_pod_spec, list_containers
from sluice.services.doctor.reader import Plain, Unknown
from sluice.services.doctor.result import CheckResult, ResultFactory
from sluice.services.doctor.service import Address, Server, check_health

RESULT = ResultFactory(Group.KFP)
NAME = "ml-pipeline"
"""The name of the Service and its Deployment, which is hard-coded in Kubeflow."""
PORT = "8888"
HEALTH = "/apis/v2beta1/healthz"


def check(installation: Installation) -> Iterator[CheckResult]:
    """Check the Kubeflow Pipelines API server, if the namespace has one."""
    found = installation.one("v1", "services", NAME)
    if isinstance(found, Unknown):
        yield RESULT.unknown("kfp", found, installation.commands)
        return
    if found is None:
        yield RESULT.not_installed(
            "kfp", f"no Service {NAME} in namespace {installation.namespace}"
        )
        return
    address = Address(service=NAME, namespace=installation.namespace, port=PORT)
    yield from check_health(
        Server(result=RESULT, installation=installation, address=address), HEALTH
    )
    yield check_version(
        installation.one("apps/v1", "deployments", NAME), version("kfp"), installation
    )


def check_version(
    deployment: Plain | Unknown | None, mine: str, installation: Installation
) -> CheckResult:
    """Check that the server and client have the same minor version."""
    subject = f"deployment {NAME}"
    if deployment is None or isinstance(deployment, Unknown):
        why = (
            deployment.why
            if deployment
            else "not found, so the Kubeflow Pipelines version is unknown"
        )
        return RESULT.not_asked(subject, why)
    image = next(list_containers(get_pod_spec(deployment)))["image"]
    theirs = parse_image_tag(image).removeprefix("v")
    if _minor_version(theirs) == _minor_version(mine):
        return RESULT.ok(subject, f"version {theirs}, client {mine}")
    message = (
        f"the server runs {image}, but pipelines are compiled with kfp {mine}; an older server may"
        " reject them"
    )
    return RESULT.warning(subject, message, installation.commands.describe("deployment", NAME))


def _minor_version(text: str) -> tuple[str, ...]:
    return tuple(text.split(".")[:2])

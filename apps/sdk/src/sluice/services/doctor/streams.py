"""Checks that the topics of every deployment with `spec.stream` are consumed."""

from collections.abc import Iterator

from sluice_core.api.stream import STREAM_LAGGING
from sluice_core.governance.settings import read_serving_spec
from sluice_kube.resources import MODEL_DEPLOYMENT, name_of, namespace_of

from sluice.services.doctor.gateway import KIND
from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import Installation
from sluice.services.doctor.reader import Plain, Unknown
from sluice.services.doctor.result import CheckResult, ResultFactory

RESULT = ResultFactory(Group.STREAMS)


def check(installation: Installation) -> Iterator[CheckResult]:
    """Report the condition of each stream. Deployments without one have no result."""
    found = installation.list_watched(MODEL_DEPLOYMENT)
    if isinstance(found, Unknown):
        yield RESULT.unknown("streams", found, installation.commands)
        return
    yield from (
        _check_stream(one, installation) for one in found if "stream" in read_serving_spec(one)
    )


def _check_stream(body: Plain, installation: Installation) -> CheckResult:
    conditions = (body.get("status") or {}).get("conditions") or ()
    condition: Plain = next((one for one in conditions if one["type"] == STREAM_LAGGING), {})
    subject = f"stream of {installation.qualified_name(body)}"
    message = condition.get("message", "no operator has started the stream process")
    if condition.get("status") == "False":
        return RESULT.ok(subject, message)
    is_stopped = condition.get("status") == "True" and condition["reason"] != "Behind"
    report = RESULT.failure if is_stopped else RESULT.warning
    command = installation.commands.describe(KIND, name_of(body), namespace_of(body))
    return report(subject, message, command)

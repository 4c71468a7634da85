"""The doctor reports the condition of each stream."""

from typing import Any

from sluice.services.doctor.result import CheckStatus
from support.kube.canned_api import (
    results_of,
    site_of,
)

DEPLOYMENTS = "/apis/sluice.dev/v1alpha1/modeldeployments"


def build_deployment(name: str, status: str, spec: dict[str, Any]) -> dict[str, Any]:
    found = {"type": "StreamLagging", "status": status, "reason": name, "message": "why"}
    metadata = {"name": name.lower(), "namespace": "sluice"}
    return {"metadata": metadata, "spec": spec, "status": {"conditions": [found]}}


def test_a_stream_that_is_not_consumed_fails_and_a_slow_one_warns() -> None:
    states = {"UpToDate": "False", "Starting": "Unknown", "Behind": "True", "NotRunning": "True"}
    items = [build_deployment(*state, {"stream": {}}) for state in states.items()]
    listed = {"items": [*items, build_deployment("Plain", "False", {})]}
    with site_of({DEPLOYMENTS: listed}) as installation:
        found = {one.object: one.status for one in results_of("streams", installation)}
    assert found == {
        "stream of uptodate": CheckStatus.OK,
        "stream of starting": CheckStatus.WARNING,
        "stream of behind": CheckStatus.WARNING,
        "stream of notrunning": CheckStatus.FAILURE,
    }

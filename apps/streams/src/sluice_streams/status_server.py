"""The responses of `/metrics`, `/status` and `/healthz`, which share one port."""

from prometheus_client import CONTENT_TYPE_PLAIN_0_0_4, generate_latest
from sluice_core.controller.health import Response, build_json_response

from sluice_streams.host import Host


def build_response(host: Host, path: str) -> Response:
    """Return the response for a path. An outage elsewhere does not fail `/healthz`."""
    if path == "/metrics":
        return 200, CONTENT_TYPE_PLAIN_0_0_4, generate_latest(host)
    if path == "/status":
        return build_json_response(200, host.describe_status())
    if path == "/healthz":
        return build_json_response(200, {"ok": True})
    return build_json_response(404, {"error": "not found; use /metrics, /status or /healthz"})

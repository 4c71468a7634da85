"""The paths of MLflow, KServe V1 and the OpenAPI document, which both gateways rewrite.

Seldon's Envoy routes only paths below `/v2`, and the agent of 2.10 rejects a path without `/infer`.
The agent forwards any body, and counts every request. The model server detects the format from the
body. fallback.lua and users.lua recognize the same paths, because they run before the rewrite.

Source: scheduler/pkg/envoy/xdscache/resource.go and scheduler/pkg/agent/rproxy.go of Seldon Core
2.10.2.
"""

from sluice_operator.gateway.envoy_api import Json

KSERVE_PATH = "^/v1/models/([A-Za-z0-9_-]+):predict$"
"""Captures the model name."""
REWRITE: Json = {
    "regex_rewrite": {
        "pattern": {
            "regex": rf"{KSERVE_PATH}|^/v2/models/([\w-]+)(?:/invocations|(/openapi\.json))$"
        },
        "substitution": r"/v2/models/\1\2/infer\3",
    }
}
"""Options for a route action. Other paths are forwarded unchanged."""

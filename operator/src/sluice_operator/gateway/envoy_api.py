"""Shared helpers for building Envoy's JSON configuration."""

from typing import Any

Json = dict[str, Any]


def build_typed(type_name: str, /, **fields: Any) -> Json:
    """Build a message with its type, such as `envoy.config.cluster.v3.Cluster`."""
    return {"@type": f"type.googleapis.com/{type_name}", **fields}


def build_header(name: str, value: str) -> Json:
    """Build a header that overwrites any of the same name. `%` starts a substitution."""
    return {"header": {"key": name, "value": value}, "append_action": "OVERWRITE_IF_EXISTS_OR_ADD"}


CLIENT_OPTIONS: Json = {
    "http_protocol_options": {
        "accept_http_10": True,
        "default_host_for_http_10": "sluice",
        # Apache HttpClient 5.4 offers TLS with every GET, which Envoy would reject with 403.
        "ignore_http_11_upgrade": [{"prefix": "TLS/"}],
    },
    "preserve_external_request_id": True,
    "request_id_extension": {
        "typed_config": build_typed(
            "envoy.extensions.request_id.uuid.v3.UuidRequestIdConfig", pack_trace_reason=False
        )
    },
}
"""Connection manager options of every gateway. A request gets its ID before it is mirrored."""

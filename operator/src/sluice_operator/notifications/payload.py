"""The body and signature of a notification."""

import base64
import hmac
import html
import json
import re
from collections.abc import Mapping
from datetime import UTC
from typing import Any

from sluice_core.api.status import NotificationStatus
from sluice_core.errors import SpecError

from sluice_operator.notifications.events import DEPLOYMENT_TYPES, TEST, EventType
from sluice_operator.notifications.receivers import Format

KEY_PREFIX = "whsec_"
KEY_BYTES = range(24, 65)
"""Source: Standard Webhooks 1.0, "Signature scheme"."""
MAX_SLACK_TEXT = 3000
"""Source: Slack's Block Kit reference, the field `text` of a section."""
_HEADLINES: Mapping[str, str] = {
    EventType.STARTED: "rollout started",
    EventType.WAITING: "rollout is waiting",
    EventType.PROMOTED: "model promoted",
    EventType.ROLLED_BACK: "model rolled back",
    EventType.FAILED: "first model failed to start",
    EventType.RECOMMENDED: "version recommended",
    EventType.NOT_RECOMMENDED: "version not recommended",
    EventType.INCIDENT_OPENED: "incident opened",
    EventType.INCIDENT_WORSENED: "labels confirm that the model has decayed",
    EventType.INCIDENT_CLOSED: "incident closed",
    EventType.TRAINING_FAILED: "retraining failed",
    EventType.IMPORT_FAILED: "label import failed",
    EventType.ARCHIVE_FAILED: "archive is incomplete",
    TEST: "test notification",
}


def encode(form: Format, key: tuple[str, str], event: NotificationStatus) -> tuple[str, bytes]:
    """Return the content type and body of a notification about a namespace's deployment."""
    if form is Format.SLACK:
        content_type, body = "application/json", _build_slack_message(key, event)
    else:
        content_type, body = "application/cloudevents+json", _build_cloud_event(key, event)
    return f"{content_type}; charset=utf-8", json.dumps(body, separators=(",", ":")).encode()


def sign(keys: str, event_id: str, timestamp: int, body: bytes) -> str:
    """Return the `webhook-signature` header, with one signature for each of the listed keys.

    Raises:
        SpecError: A key is invalid.
    """
    content = f"{event_id}.{timestamp}.".encode() + body
    digests = (hmac.digest(_decode_key(key), content, "sha256") for key in keys.split())
    return " ".join(f"v1,{base64.b64encode(digest).decode()}" for digest in digests)


def _decode_key(text: str) -> bytes:
    encoded = text.removeprefix(KEY_PREFIX).rstrip("=")
    try:
        key = base64.b64decode(encoded + "=" * (-len(encoded) % 4), validate=True)
    except ValueError:
        key = b""
    if not text.startswith(KEY_PREFIX) or len(key) not in KEY_BYTES:
        raise SpecError(
            f"signingKey: must be {KEY_PREFIX} followed by 24 to 64 random bytes in Base64",
            code="InvalidReceiver",
        )
    return key


def _build_cloud_event(key: tuple[str, str], event: NotificationStatus) -> dict[str, Any]:
    """Source: CloudEvents 1.0, JSON event format."""
    assert event.time is not None
    namespace, name = key
    if event.type in DEPLOYMENT_TYPES:
        kind = event.type.replace("_", ".")
        details = event.model_dump(include={"revision", "model", "reason", "message"})
    else:
        kind = f"rollout.{event.type}"
        details = event.model_dump(by_alias=True, exclude={"id", "type", "time", "delivered_to"})
    return {
        "specversion": "1.0",
        "id": event.id,
        "source": f"/apis/sluice.dev/namespaces/{namespace}/modeldeployments/{name}",
        "type": f"dev.sluice.{kind}",
        "subject": event.subject or event.revision or name,
        "time": event.time.astimezone(UTC).isoformat().replace("+00:00", "Z"),
        "datacontenttype": "application/json",
        "data": {"namespace": namespace, "deployment": name, **details},
    }


def _build_slack_message(key: tuple[str, str], event: NotificationStatus) -> dict[str, Any]:
    """Build a message in which only `plain_text` blocks contain text that users control.

    Slack and compatible services interpret mentions and links in `text`, so it has only the
    validated names of the namespace and deployment.
    """
    headline = f"{'/'.join(key)}: {_HEADLINES.get(event.type, event.type)}"
    facts = {"Model": event.model, "Baseline": event.baseline, "Attempt": event.attempt}
    summary = " | ".join(f"{label}: {value}" for label, value in facts.items() if value)
    return {
        "text": headline,
        "blocks": [
            {"type": "header", "text": _build_plain_text(headline)},
            *(
                {"type": "section", "text": _build_plain_text(text)}
                for text in (event.message, summary)
                if text
            ),
        ],
        "unfurl_links": False,
        "unfurl_media": False,
    }


def _build_plain_text(text: str) -> dict[str, Any]:
    escaped = re.sub(r"&\w*$", "", html.escape(text, quote=False)[:MAX_SLACK_TEXT])
    return {"type": "plain_text", "text": escaped, "emoji": False}

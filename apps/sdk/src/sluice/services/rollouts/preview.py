"""Describes how testers reach the candidate of a preview step."""

from collections.abc import Mapping
from typing import Any, Final

from sluice_base.text import join_names
from sluice_kube.resources import Object
from sluice_operator.controller.stored_messages import get_param, restore_message

_MAX_NAMED: Final = 5


def describe_sign_off(status: Object) -> str:
    """Return the message without its command if testers can sign off now, or else ""."""
    if status.get("code") != "WaitingForSignOff":
        return ""
    message = restore_message(status.get("decided") or status["message"], status)
    return get_param(message, "without_command")


def find_preview(spec: Mapping[str, Any]) -> Object | None:
    """Return the preview of a spec, which can only be its first step."""
    first: Object = (spec.get("strategy", {}).get("steps") or [{}])[0]
    return first.get("preview")


def describe_preview(body: Object) -> str:
    """Return how to try the candidate, or "" unless the rollout waits for a sign-off."""
    spec = body["spec"]
    preview = find_preview(spec)
    if not preview or (body.get("status") or {}).get("code") != "WaitingForSignOff":
        return ""
    testers, access = preview["testers"], spec.get("access")
    is_open = access is None or access.get("anonymous")
    how = f"the header `x-sluice-user: {testers[0]}`" if is_open else "a tester's token"
    names = join_names(testers, _MAX_NAMED)
    return f"To try it, send requests to the usual URL with {how}. Testers: {names}."

"""Checks the packages of the stable models before a local installation starts."""

from pathlib import Path

from sluice_base.errors import CodedError
from sluice_base.text import get_text
from sluice_core.api.server import is_server_uri
from sluice_core.types import Revision
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.package_digests import require_same_package

from sluice.services.installation.model_registry import build_resolver, tracking_uri
from sluice.services.messages.notices import warn


def warn_if_unavailable(home: Home, workspace: Path) -> None:
    """Name each stable model that cannot start, because its package is missing or replaced."""
    resolve = require_same_package(build_resolver(tracking_uri(workspace)), home)
    for body in home.objects.list(MODEL_DEPLOYMENT):
        stable = (body.get("status") or {}).get("stable")
        if not stable or is_server_uri(stable["uri"]):
            continue
        try:
            resolve(
                Revision(name=stable["name"], uri=stable["uri"], digest=stable.get("digest", ""))
            )
        except (CodedError, OSError) as error:
            warn("a stable model cannot be served: " + get_text(error))

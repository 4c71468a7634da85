"""Checks the packages of the stable models before a local installation starts."""

from pathlib import Path

from sluice_base.errors import CodedError
from sluice_base.text import Text, get_text
from sluice_core.api.server import is_server_uri
from sluice_core.errors import ModelNotFoundError
from sluice_core.types import Revision, parse_pins
from sluice_kube.resources import MODEL_DEPLOYMENT, status_of
from sluice_operator.local_mode.home import Home
from sluice_package.manifest import read_manifest

from sluice.services.installation.registry import build_resolver, tracking_uri
from sluice.services.messages.notices import warn


def warn_if_unavailable(home: Home, workspace: Path) -> None:
    """Name each stable model that cannot start, because its package is missing or replaced."""
    resolve = build_resolver(tracking_uri(workspace))
    for body in home.objects.list(MODEL_DEPLOYMENT):
        stable = status_of(body).get("stable")
        if not stable or is_server_uri(stable["uri"]):
            continue
        revision = Revision(name=stable["name"], uri=stable["uri"], digest=stable.get("digest", ""))
        pin = parse_pins(body["status"].get("identities", ())).get(revision.name, "")
        try:
            _check_pin(revision, resolve(revision), pin)
        except (CodedError, OSError) as error:
            warn("a stable model cannot be served: " + get_text(error))


def _check_pin(revision: Revision, folder: Path, pin: str) -> None:
    if pin and (found := read_manifest(folder).digest) != pin:
        raise ModelNotFoundError(
            f"{revision.name}: {revision.uri} now has the package {found[:19]}, but this"
            f" revision served {pin[:19]}",
            hint=Text(
                "restore that package, or check the {--workspace} of {sluice up}. To roll out"
                " the new package, set spec.model.digest to {}; without a stable model to"
                " compare with, it then needs {sluice rollout promote --full}",
                found,
            ),
            code="PackageReplaced",
        )

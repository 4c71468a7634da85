"""Migrates the state directory of an earlier version, so that rollouts resume where they were.

Version 0.1 used `deployments/NAME.yaml` (and `NAME.delete`), `templates/KIND/NAME.yaml`,
`actions/ID.json`, `status/NAME.json`, `view/NAME.json` and `runs/NAME/ATTEMPT.jsonl`. The records
in `runs/` are read in place. Everything else is moved to `earlier/` once the objects exist.
Later versions kept the pin of each revision in `digests/REVISION` instead of in the status.
"""

import json
import logging
from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import chain
from pathlib import Path

from sluice_core.api.load import load, load_documents
from sluice_core.api.v1alpha1 import Spec
from sluice_core.errors import SpecError
from sluice_core.types import Observation, ServingStatus, parse_pins
from sluice_kube.errors import SluiceError
from sluice_kube.interface import Plain
from sluice_kube.resources import MODEL_DEPLOYMENT, ROLLOUT_ACTION, ROLLOUT_RUN, Object, status_of

from sluice_operator.controller.desired_spec import freeze_spec
from sluice_operator.controller.recorder import rollout_run_object
from sluice_operator.controller.restore import dump_checkpoint
from sluice_operator.controller.status import StatusView
from sluice_operator.local_mode.home import DIGESTS, NAMESPACE, Home, needs_migration
from sluice_operator.rollout.replay import status_from_json
from sluice_operator.rollout.revision import run_name
from sluice_operator.rollout.status import Status

MOVED = ("templates", "actions", "status", "view", "deployments")
"""The directories to move. The presence of the last one indicates that migration is needed."""

_ROLES = ("stable", "candidate", "previous", "standby", "undoTarget", "earlierUndoTarget")

_log = logging.getLogger(__name__)


def migrate(home: Home) -> None:
    """Convert the files to objects. Idempotent. The caller must hold the lock.

    Raises:
        SpecError: A file is corrupt. The message names it, and nothing was moved.
        OSError: A file cannot be read or written.
    """
    if needs_migration(home.root):
        _migrate_files(home)
    if (folder := home.root / DIGESTS).is_dir():
        for body in home.objects.list(MODEL_DEPLOYMENT, NAMESPACE):
            _migrate_pins(home, body, folder)
        (home.root / "earlier").mkdir(exist_ok=True)
        folder.rename(_free_path(home.root / "earlier" / DIGESTS))


def _migrate_pins(home: Home, body: Object, folder: Path) -> None:
    status = status_of(body)
    identities = status.get("identities", [])
    used = {one.get("revision", {}).get("name", "") for one in status.get("history", ())}
    used.update(one["name"] for role in _ROLES if (one := status.get(role)))
    files = filter(Path.is_file, (folder / one for one in used - parse_pins(identities).keys()))
    pins = parse_pins(f"{one.name}={one.read_text(errors='replace')}" for one in files)
    if pins and "stable" in status:  # a deployment that is created again takes any package
        identities = sorted([*identities, *(f"{name}={pin}#" for name, pin in pins.items())])
        changed = {**body, "status": {**status, "identities": identities}}
        home.objects.replace_status(MODEL_DEPLOYMENT, changed)


def _migrate_files(home: Home) -> None:
    templates = (load_documents(path).templates for path in home.root.glob("templates/*/*.yaml"))
    for template in chain.from_iterable(templates):
        home.save_template(template)
    for path in sorted((home.root / "deployments").glob("*.yaml")):
        if not path.with_suffix(".delete").exists():
            _migrate_deployment(home, path)
    for path in sorted((home.root / "actions").glob("*.json")):
        _migrate_action(home, path)
    kept = home.root / "earlier"
    kept.mkdir(exist_ok=True)
    for name in filter(lambda name: (home.root / name).exists(), MOVED):
        (home.root / name).rename(_free_path(kept / name))
    _log.info(
        "%s: migrated the state directory from version 0.1; the old files are in %s",
        home.root,
        kept,
    )


def _migrate_deployment(home: Home, path: Path) -> None:
    """Migrate a deployment, its status and the evidence of its current attempt."""
    wanted = load(path)
    home.apply(wanted)
    name = wanted.metadata.name
    file = home.root / "status" / f"{name}.json"
    if not file.exists():
        return
    try:
        status = status_from_json(file.read_text())
    except ValueError as error:
        raise SpecError(
            f"{file}: the file is corrupt ({type(error).__name__})",
            hint=f"move it elsewhere to start {name} from scratch",
            code="CorruptFile",
        ) from error
    body = home.rollouts.find(name)
    spec = _effective_spec(home, wanted.spec, status)
    now = datetime.now(UTC)
    seen = Observation(now=now, serving=ServingStatus())
    view = StatusView(spec=spec, status=status, seen=seen)
    shown = view.to_dict(body)
    if status.gates:  # after an attempt, the view only keeps the gates of the previous status
        shown["gates"] = list(view.gates.values())
    body = home.objects.replace_status(MODEL_DEPLOYMENT, {**body, "status": shown})
    if status.attempt:
        _migrate_evidence(home, body, status, spec)


def _effective_spec(home: Home, own: Spec, status: Status) -> Spec:
    try:
        return home.in_force(own)
    except SluiceError:  # a template is missing, which the controller will also report
        return freeze_spec(own, status)


def _migrate_evidence(home: Home, body: Object, status: Status, spec: Spec) -> None:
    name = run_name(status.deployment, status.attempt)
    run = home.objects.get(ROLLOUT_RUN, NAMESPACE, name)
    run = run or home.objects.create(ROLLOUT_RUN, rollout_run_object(body, status, status.attempt))
    kept = {"checkpoint": dump_checkpoint(status, spec)}
    home.objects.replace_status(ROLLOUT_RUN, {**run, "status": kept})


def _migrate_action(home: Home, path: Path) -> None:
    """Migrate an action that was requested while Sluice was not running."""
    asked = json.loads(path.read_text())
    spec: Plain = {
        "target": asked["deployment"],
        "revision": asked["revision"],
        "verb": asked["verb"],
        "by": asked.get("by") or "unknown",
        "reason": asked.get("reason", ""),
    }
    metadata = {"name": f"{asked['deployment']}-{path.stem}", "namespace": NAMESPACE}
    if home.objects.get(ROLLOUT_ACTION, NAMESPACE, metadata["name"]) is None:
        home.objects.create(ROLLOUT_ACTION, {"metadata": metadata, "spec": spec})


def _free_path(path: Path) -> Path:
    """Return the path, or its first numbered variant that does not exist."""
    return next(one for one in _numbered_paths(path) if not one.exists())


def _numbered_paths(path: Path) -> Iterator[Path]:
    yield path
    number = 2
    while True:
        yield path.with_name(f"{path.name}-{number}")
        number += 1

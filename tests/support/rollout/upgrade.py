"""Rollouts that commit e9cc3a21 left in each phase, and how they must continue.

That commit's controllers wrote the archive through `Installation`. It must not be regenerated.
The steps are a backtest, a shadow, 10% with an analysis, an approval, and 50% with a pause.
"""

import json
import lzma
from datetime import datetime
from functools import cache
from pathlib import Path

from sluice_core.phase import Phase
from sluice_core.types import ActionVerb, Routes
from sluice_kube.client import ClientOptions, KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import MODEL_DEPLOYMENT, ROLLOUT_ACTION, ROLLOUT_RUN
from sluice_operator.simulation.world import START

from support.rollout.installation import Installation
from support.rollout.machine.manifests import NAME

_ARCHIVE = Path(__file__).parents[2] / "unit/operator/local_mode/earlier/phases-e9cc3a21.jsonl.xz"
CASES = {
    "Pending": ("", 1),
    "Initializing": ("", 1),
    "Failed": ("", 1),
    "Preparing": ("Promote Resume", 2),
    "Shadowing": ("Promote Resume", 2),
    "Progressing": ("Promote Resume", 2),
    "Promoting": ("", 2),
    "Baking": ("", 2),
    "Healthy": ("", 2),
    "RollingBack": ("", 1),
    "RolledBack": ("Retry Promote Resume", 2),
    "Terminating": ("", None),
    "preview": ("SkipStep Promote Resume", 2),
    "approval": ("Promote Resume", 2),
    "queued approval": ("Resume", 2),
    "pause step": ("Resume", 2),
    "manual pause": ("Resume Promote Resume", 2),
    "inconclusive": ("Promote Resume", 2),
    "trade-off": ("Accept Promote Resume", 2),
    "suspended": ("Abort", 1),
    "skipped shadow": ("Promote Resume Promote", 2),
    "full promotion": ("", 2),
    "undo": ("", 1),
    "server": ("Promote Resume", 2),
}
"""The actions that each rollout still needs, and the version that is stable afterwards."""
CLUSTER_CASES = CASES | {"logs": ("Promote Resume", 2)}
_MOVING = {"Preparing", "Promoting", "queued approval", "full promotion", "undo"}
"""Rollouts that change their traffic without further evidence or actions."""
_KINDS = {kind.kind: kind for kind in (MODEL_DEPLOYMENT, ROLLOUT_RUN, ROLLOUT_ACTION)}


@cache
def _read() -> dict:
    lines = lzma.decompress(_ARCHIVE.read_bytes()).splitlines()
    return {(one["mode"], one["case"]): one for one in map(json.loads, lines)}


def _restore_world(saved: dict) -> Installation:
    site = Installation()
    site.world.now = datetime.fromisoformat(saved["now"])
    site.evidence.requests |= saved["requests"]
    site.evidence.pairs |= {name: tuple(map(tuple, log)) for name, log in saved["pairs"].items()}
    return site


def upgrade_local(case: str, folder: Path) -> Installation:
    """Start the current controller on the state directory. The model servers start again."""
    saved = _read()["local", case]
    for name, text in saved["files"].items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    site = _restore_world(saved)
    site.start_local(folder)
    return site


def upgrade_cluster(case: str, kubeconfig: Path, namespace: str) -> Installation:
    """Store the objects, and start the current operator. The model servers have kept running."""
    saved, owner = _read()["cluster", case], None
    cluster = KubernetesClient(login(kubeconfig))
    user = KubernetesClient(login(kubeconfig), ClientOptions(field_manager="kubectl"))
    deployment = saved["objects"][0]["metadata"]
    for old in saved["objects"]:
        body = json.loads(json.dumps(old).replace(deployment["uid"], owner)) if owner else old
        kind, kept = (
            _KINDS[body["kind"]],
            ("labels", "annotations", "finalizers", "ownerReferences"),
        )
        metadata = {key: one for key, one in body["metadata"].items() if key in {"name", *kept}}
        author = cluster if kind is ROLLOUT_RUN else user
        stored = author.create(kind, body | {"metadata": metadata | {"namespace": namespace}})
        if "status" in body:
            cluster.replace_status(kind, {**stored, "status": body["status"]})
        owner = owner or stored["metadata"]["uid"]
    if "deletionTimestamp" in deployment:
        cluster.delete(MODEL_DEPLOYMENT, namespace, NAME)
    site = _restore_world(saved)
    site.world.running = {name: (uri, START) for name, uri in saved["running"].items()}
    site.world.routes = Routes(**saved["routes"])
    site.start_operator(cluster, namespace)
    return site


def check_continuation(site: Installation, case: str) -> None:
    """The rollout keeps its place, needs exactly the remaining actions, and can be undone."""
    (verbs, version), before = CLUSTER_CASES[case], site.status
    site.run(5)
    if version is None:
        assert (site.rollouts.names(), site.world.running) == ((), {})
        return
    if before.on_trial and case not in _MOVING:
        old, new = ((s.shown_phase, s.step, s.weight, s.mirror) for s in (before, site.status))
        assert new == old
    for verb in verbs.split():
        _run_until_still(site)
        assert site.status.stable == before.stable, f"promoted without {verb}"
        site.ask(ActionVerb(verb))
    _check_serves(site, version)
    if version == 2 and case != "logs":
        site.ask(ActionVerb.UNDO)
        _check_serves(site, 1)
    for attempt in range(1, site.status.attempt + 1):
        assert {one.equal for one in site.rollouts.replay(NAME, attempt)} == {True}


def _run_until_still(site: Installation) -> None:
    places: list[object] = []
    for _ in range(40):
        site.send_traffic()
        site.run()
        status = site.status
        places.append((status.phase, status.step, status.preview))
        if places[-3:] == places[-1:] * 3 and status.phase not in {Phase.BAKING, Phase.PREPARING}:
            return
    raise AssertionError(site.status.message)


def _check_serves(site: Installation, version: int) -> None:
    _run_until_still(site)
    status = site.status
    assert status.candidate is None, status.message
    assert status.stable.uri.endswith(str(version))
    scored = {status.undo_target.name: 100} if status.scoring else {}
    assert site.world.routes == Routes(weights={status.stable.name: 100}, mirror=scored)

"""The manifests with which a deployment starts, and the edits that users make to them."""

import json
from collections.abc import Callable
from functools import lru_cache
from typing import Any

from sluice_core.api.load import parse
from sluice_core.api.v1alpha1 import Spec
from sluice_core.errors import SpecError

Manifest = dict[str, Any]
NAME = "risk"
PACKAGE, SERVER, LOGS = KINDS = ("package", "server", "logs")

QUALITY = {"name": "quality", "metric": "Accuracy", "comparison": "Paired", "role": "Objective"}
QUALITY |= {"margin": "0.02", "tolerance": "0.01"}
SLO = {"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.1"}
RECALL = {"name": "recall", "metric": "ClassRecall", "comparison": "Paired", "onHarm": "Pause"}

MIRROR, APPROVAL, PAUSE = {"mirror": {"percent": 100}}, {"approval": {}}, {"pause": {}}
BACKTEST, PREVIEW = {"backtest": {}}, {"preview": {"testers": ["tess"]}}
WAIT = {"pause": {"duration": "30s"}}


def analysis(*gates: str, **fields: str) -> Manifest:
    return {"analysis": {"gates": list(gates), "maxDuration": "10m", **fields}}


def weight(percent: int) -> Manifest:
    return {"setWeight": percent}


PLANS: dict[str, tuple[list[Manifest], list[Manifest]]] = {
    "default": (
        [BACKTEST, MIRROR, analysis("quality", "slo"), weight(10), analysis("slo"), weight(50)],
        [QUALITY, SLO],
    ),
    "named": (
        [
            MIRROR,
            analysis("slo") | {"name": "errors"},
            analysis("quality") | {"name": "labels"},
            APPROVAL | {"name": "release"},
        ],
        [QUALITY, SLO],
    ),
    "unawaited objective": ([MIRROR, analysis("slo"), APPROVAL], [QUALITY, SLO]),
    "trade-off": ([MIRROR, analysis("quality"), APPROVAL], [QUALITY, RECALL]),
    "guardrail": (
        [MIRROR, analysis("quality"), APPROVAL, weight(30), APPROVAL],
        [QUALITY | {"role": "Guardrail", "holdOnSuspicion": True}],
    ),
    "canary": (
        [weight(10), analysis("slo", minDuration="30s"), weight(60), WAIT],
        [SLO | {"role": "Objective", "onNoData": "Pause"}],
    ),
    "preview": ([PREVIEW, weight(20), analysis("slo"), PAUSE], [SLO]),
    "timeouts": (
        [
            MIRROR,
            analysis("slo", onInconclusive="Proceed"),
            weight(30),
            {"approval": {"timeout": "5m", "onTimeout": "Rollback"}},
        ],
        [SLO | {"onNoData": "Rollback"}],
    ),
    "required backtest": (
        [{"backtest": {"onInconclusive": "Pause"}}, MIRROR, analysis("quality")],
        [QUALITY],
    ),
}
"""Steps and gates. Log-only deployments get the steps that route no traffic."""


def build_manifest(kind: str, plan: str) -> Manifest:
    steps, gates = PLANS[plan]
    manifest = {"model": build_model(kind, 1), "gates": gates, "noDataLimit": "30s"}
    if kind == LOGS:
        steps = [one for one in steps if one.keys() & {"analysis", "approval", "pause"}]
        manifest["backend"] = {"type": "External"}
    else:
        steps = [one for one in steps if kind == PACKAGE or "backtest" not in one]
        manifest["rollback"] = {"bake": "30s"}
    return with_steps(manifest | {"strategy": {}}, steps)


def build_model(kind: str, version: int) -> Manifest:
    if kind == PACKAGE:
        return {"uri": f"s3://models/{version}"}
    model = {"version": str(version), "response": {"classes": ["0", "1"], "positive": "1"}}
    if kind == LOGS:
        return model
    response = model["response"] | {"prediction": "label"}
    url = f"http://v{version}.example"
    return model | {"url": url, "allowMirroring": True, "response": response}


def parse_manifest(manifest: Manifest) -> Spec | None:
    """Return the spec, or None if admission refuses it."""
    return _parse(json.dumps(manifest))


@lru_cache(maxsize=5000)
def _parse(text: str) -> Spec | None:
    header = {"apiVersion": "sluice.dev/v1alpha1", "kind": "ModelDeployment"}
    try:
        return parse(header | {"metadata": {"name": NAME}, "spec": json.loads(text)}).spec
    except SpecError:
        return None


def with_steps(manifest: Manifest, steps: list[Manifest]) -> Manifest:
    kind = "Canary" if any("setWeight" in one for one in steps) else "Shadow"
    return _with_strategy(manifest, type=kind, steps=steps, experiment=None)


def _with_strategy(manifest: Manifest, **fields: Any) -> Manifest:
    return manifest | {"strategy": manifest["strategy"] | fields}


Edit = Callable[[Manifest, int], Manifest]
"""Returns the edited manifest. The number selects the step, the gate or the value."""


def _splice(items: list[Manifest], place: int, change: Callable) -> list[Manifest]:
    if not items:
        return items
    place %= len(items)
    return [*items[:place], *change(items[place]), *items[place + 1 :]]


def _edit_step(change: Callable[[Manifest], list[Manifest]]) -> Edit:
    return lambda old, place: with_steps(old, _splice(old["strategy"]["steps"], place, change))


def _edit_gate(**fields: Any) -> Edit:
    return lambda old, place: old | {"gates": _splice(old["gates"], place, lambda g: [g | fields])}


def _edit_kind(kind: str, change: Callable[[Any], Any]) -> Edit:
    def edit(old: Manifest, place: int) -> Manifest:
        places = [at for at, one in enumerate(old["strategy"]["steps"]) if kind in one]
        change_step = _edit_step(lambda step: [step | {kind: change(step[kind])}])
        return change_step(old, places[place % len(places)]) if places else old

    return edit


def _insert(step: Manifest, at: int | None = None) -> Edit:
    def edit(old: Manifest, place: int) -> Manifest:
        steps = list(old["strategy"]["steps"])
        steps.insert(place % (len(steps) + 1) if at is None else at, step)
        return with_steps(old, steps)

    return edit


def _move(distance: int) -> Edit:
    def edit(old: Manifest, place: int) -> Manifest:
        if steps := list(old["strategy"]["steps"]):
            steps.insert((place + distance) % len(steps), steps.pop(place % len(steps)))
        return with_steps(old, steps)

    return edit


def _rotate_names(old: Manifest, _: int) -> Manifest:
    steps = old["strategy"]["steps"]
    renamed = [one | {"name": steps[at - 1].get("name")} for at, one in enumerate(steps)]
    return with_steps(old, renamed)


def _rename_gate(old: Manifest, place: int) -> Manifest:
    name = old["gates"][place % len(old["gates"])]["name"] if old["gates"] else "none"
    return json.loads(json.dumps(old).replace(f'"{name}"', f'"{name}-b"'))


def _toggle(field: str, value: Any) -> Edit:
    return lambda old, _: old | {field: None if old.get(field) == value else value}


def _edit_model(change: Callable[[int], Manifest]) -> Edit:
    return lambda old, number: old | {"model": old["model"] | change(number)}


STEP_EDITS: dict[str, Edit] = {
    "delete step": _edit_step(lambda _: []),
    "duplicate step": _edit_step(lambda step: [step, step]),
    "rename step": _edit_step(lambda step: [step | {"name": f"{step.get('name') or 'step'}-b"}]),
    "remove name": _edit_step(lambda step: [step | {"name": None}]),
    "rotate names": _rotate_names,
    "replace with approval": _edit_step(lambda step: [APPROVAL | {"name": step.get("name")}]),
    "swap steps": _move(1),
    "move step": _move(-2),
    "remove all steps": lambda old, _: with_steps(old, []),
    "add approval": _insert(APPROVAL),
    "add named approval": _insert({"name": "legal", "approval": {"timeout": "5m"}}),
    "add pause": _insert(PAUSE),
    "add timed pause": _insert(WAIT),
    "add analysis": _insert(analysis("quality")),
    "add weight": _insert(weight(40)),
    "add preview": _insert(PREVIEW, 0),
    "add backtest": _insert(BACKTEST, 0),
    "raise weight": _edit_kind("setWeight", lambda old: min(old + 40, 100)),
    "lower weight": _edit_kind("setWeight", lambda old: old // 2),
    "halve mirror": _edit_kind("mirror", lambda _: {"percent": 50}),
    "await both gates": _edit_kind("analysis", lambda old: old | {"gates": ["quality", "slo"]}),
    "await only slo": _edit_kind("analysis", lambda old: old | {"gates": ["slo"]}),
    "lengthen analysis": _edit_kind("analysis", lambda old: old | {"minDuration": "1m"}),
    "proceed on timeout": _edit_kind("analysis", lambda old: old | {"onInconclusive": "Proceed"}),
    "abort on timeout": _edit_kind("analysis", lambda old: old | {"onInconclusive": "Rollback"}),
}
GATE_EDITS: dict[str, Edit] = {
    "tighten margin": _edit_gate(margin="0.015"),
    "loosen margin": _edit_gate(margin="0.2"),
    "require more samples": _edit_gate(minSamples=2500),
    "make objective": _edit_gate(role="Objective"),
    "make guardrail": _edit_gate(role="Guardrail"),
    "only observe": _edit_gate(role="Observe"),
    "pause on harm": _edit_gate(onHarm="Pause"),
    "rename gate": _rename_gate,
    "add gate": lambda old, at: old | {"gates": [*old["gates"], (RECALL, QUALITY, SLO)[at % 3]]},
    "delete gate": lambda old, at: old | {"gates": _splice(old["gates"], at, lambda _: [])},
}
_EXPERIMENT = {"weight": 30, "primaryGate": "slo", "duration": "10m"}
OTHER_EDITS: dict[str, Edit] = {
    "suspend": _toggle("suspend", value=True),
    "accept differences": _toggle("compatibility", {"accept": ["input/visits", "output/score"]}),
    "shorten history": _toggle("revisionHistoryLimit", 1),
    "keep standby": _toggle("fallback", {"previous": True}),
    "change bake": lambda old, number: old | {"rollback": {"bake": ("0s", "30s")[number % 2]}},
    "report late harm": _toggle("rollback", {"bake": "0s", "onLateHarm": "Report"}),
    "stop scoring": _toggle("rollback", {"bake": "30s", "scoring": {"period": "0s"}}),
    "limit weight": lambda old, at: _with_strategy(old, maxWeightBeforeObjectives=(5, 100)[at % 2]),
    "immediate": lambda old, _: _with_strategy(old, type="Immediate", steps=[]) | {"gates": [SLO]},
    "blue-green": lambda old, _: _with_strategy(old, type="BlueGreen", steps=[]),
    "experiment": lambda old, _: (
        _with_strategy(old, type="ABTest", steps=[], experiment=_EXPERIMENT)
        | {"gates": [SLO | {"role": "Objective"}]}
    ),
    "correct description": _edit_model(lambda _: {"objective": {"goal": "classify"}}),
    "declare baseline": _edit_model(lambda number: {"baseline": {"version": str(number + 1)}}),
}
EDITS = STEP_EDITS | GATE_EDITS | OTHER_EDITS

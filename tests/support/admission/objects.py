"""Objects, and parts of objects, that satisfy every admission rule."""

from copy import deepcopy
from typing import Any

Document = dict[str, Any]
ERRORS = {"name": "errors", "metric": "ErrorRate", "margin": "2"}
SLO = {"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.02"}
PAIRS = {"name": "pairs", "metric": "Accuracy", "comparison": "Paired", "margin": "0.01"}
FAST = {
    "name": "fast",
    "metric": "LatencyExceedance",
    "comparison": "Absolute",
    "threshold": "250ms",
    "margin": "0.05",
}
BEST = FAST | {"role": "Objective"}
LABELS = {"maturity": "24h"}
RIGHT = {"name": "right", "metric": "Accuracy", "labels": LABELS}
MISSED = {"name": "missed", "metric": "MeanAbsoluteError", "labels": LABELS}
MISSED_PAIRS = {"name": "missed", "metric": "MeanAbsoluteError", "comparison": "Paired"}
COVERED = {"name": "covered", "metric": "LabelCoverage", "labels": LABELS}
FIGURE = {"name": "purchase", "maturity": "24h"}
SALES = {"name": "sales", "metric": "BusinessKPI", "kpi": FIGURE}
COUNTERS = {"bad": "failures_total", "total": "attempts_total"}
OWN = {"name": "own", "metric": "Counters", "counters": COUNTERS}
SHIFT = {"name": "shift", "metric": "PredictionShift"}
DRIFT = {"name": "drift", "metric": "FeatureDrift"}
SPLIT = {"name": "split", "metric": "SampleRatio"}
CHECK = {"analysis": {"gates": ["errors"]}}
MIRROR = {"mirror": {"percent": 50}}
EXPERIMENT = {"weight": 50, "primaryGate": "fast", "duration": "168h"}


def deployment(**spec: Any) -> Document:
    """A valid deployment, with parts of its spec replaced."""
    good = {
        "model": {"uri": "models:/churn/3"},
        "strategy": {"type": "Canary", "steps": [{"setWeight": 10}, {"setWeight": 50}]},
        "gates": [ERRORS],
    }
    return {
        "apiVersion": "sluice.dev/v1alpha1",
        "kind": "ModelDeployment",
        "metadata": {"name": "churn"},
        "spec": deepcopy(good | spec),
    }


IMAGE = {"url": None, "image": f"registry.invalid/churn@sha256:{'0' * 64}", "port": 8000}
SAMPLE = {"sample": "s3://models/sample", "request": {"rows": "rows"}}


def server(model: Document | None = None, **spec: Any) -> Document:
    """A valid deployment of a URL. None removes a field of the model."""
    given = {"version": "1", "url": "http://churn.invalid", "response": {"prediction": "p"}}
    fields = (given | (model or {})).items()
    return deployment(model={name: one for name, one in fields if one is not None}, **spec)


def named(name: str) -> Document:
    """The valid deployment with another name."""
    return deployment() | {"metadata": {"name": name}}


def steps(*some: Document, kind: str = "Canary", **strategy: Any) -> Document:
    """The valid deployment with another strategy."""
    return deployment(strategy={"type": kind, "steps": list(some)} | strategy)


def gates(*some: Document) -> Document:
    """The valid deployment with other gates, and with a mirror for those that need pairs."""
    return deployment(
        strategy={"type": "Canary", "steps": [MIRROR, {"setWeight": 10}]}, gates=list(some)
    )


def trial(*some: Document, **experiment: Any) -> Document:
    """An A/B test."""
    return deployment(
        strategy={"type": "ABTest", "experiment": EXPERIMENT | experiment},
        gates=list(some) or [BEST],
    )


def without(gate: Document, field: str) -> Document:
    """The gate with one field left out."""
    return {key: value for key, value in gate.items() if key != field}


def template(*some: Document, kind: str = "GateTemplate") -> Document:
    """A GateTemplate."""
    return {
        "apiVersion": "sluice.dev/v1alpha1",
        "kind": kind,
        "metadata": {"name": "house"},
        "spec": {"gates": list(some)},
    }


def run(revision: str) -> Document:
    """A RolloutRun."""
    return {
        "apiVersion": "sluice.dev/v1alpha1",
        "kind": "RolloutRun",
        "metadata": {"name": "churn-2"},
        "spec": {"deployment": "churn", "attempt": 2, "revision": revision, "uri": "models:/c/1"},
    }


def action(verb: str, by: str = "admin", name: str = "ask") -> Document:
    """A RolloutAction."""
    return {
        "apiVersion": "sluice.dev/v1alpha1",
        "kind": "RolloutAction",
        "metadata": {"name": name},
        "spec": {"target": "churn", "revision": "churn-1a2b3c4d", "verb": verb, "by": by},
    }


DIGEST, POLICY_DIGEST = f"sha256:{'a' * 64}", f"sha256:{'b' * 64}"
PUBLIC_KEY = "-----BEGIN PUBLIC KEY-----\nMFkw\n-----END PUBLIC KEY-----\n"


def _build_object(kind: str, name: str, spec: Document) -> Document:
    stated = {key: value for key, value in spec.items() if value is not None}
    metadata = {"name": name}
    return {"apiVersion": "sluice.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": stated}


def policy(name: str = "production", **spec: Any) -> Document:
    """A GovernancePolicy for the namespace `governed`."""
    return _build_object("GovernancePolicy", name, {"namespaces": ["governed"], **spec})


def approval(name: str = "decision", **spec: Any) -> Document:
    """A validator's ModelApproval. A field that is None is omitted."""
    subject = {"target": "churn", "digest": DIGEST, "policyDigest": POLICY_DIGEST}
    decision = {"role": "Validator", "decision": "Approve", "reason": "reviewed", "by": "admin"}
    return _build_object("ModelApproval", name, subject | decision | spec)


def attestation(name: str = "evidence", **spec: Any) -> Document:
    """A ModelAttestation without evidence."""
    empty = {"digest": DIGEST, "type": "Package", "content": "{}"}
    return _build_object("ModelAttestation", name, empty | spec)


def incident(*signers: str, number: int = 1) -> Document:
    """An Incident with a note of each signer."""
    actions = [{"verb": "Note", "by": by} for by in signers]
    about = {"deployment": "churn", "number": number, "revision": "churn-1a2b3c4d"}
    return {
        "apiVersion": "sluice.dev/v1alpha1",
        "kind": "Incident",
        "metadata": {"name": "churn-1"},
        "spec": about | {"actions": actions},
    }


def training_run(**spec: Any) -> Document:
    """A TrainingRun."""
    return {
        "apiVersion": "sluice.dev/v1alpha1",
        "kind": "TrainingRun",
        "metadata": {"name": "churn-1"},
        "spec": {"deployment": "churn", **spec},
    }

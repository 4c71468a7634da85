"""No gated rollout with a fallback relies on a comparison with stable alone."""

import pytest
from sluice_core.api.gate_templates import index_templates, resolve_spec
from sluice_core.api.v1alpha1 import GateTemplate, Spec
from sluice_core.api.validation.validate import RULES, validate_spec
from sluice_core.errors import SpecError
from support.admission.objects import BEST, ERRORS, EXPERIMENT, FAST, SLO, deployment, template
from support.kube.sluice_kinds import Admission, install_kinds

REFUSAL = next(rule for rule in RULES if rule.name == "fallback-has-an-absolute-gate").message
CANARY, TRIAL = {"type": "Canary"}, {"type": "ABTest", "experiment": EXPERIMENT}
OBSERVED = {"role": "Observe"}
FULL = [ERRORS | OBSERVED | {"name": f"gate-{number}"} for number in range(32)]
HOUSE = [{"name": "house"}]


@pytest.fixture(scope="module")
def admission(control_plane):
    install_kinds(control_plane)
    with control_plane.client() as client:
        yield Admission(client, "default")


@pytest.mark.parametrize(
    ("fields", "is_refused"),
    [
        ({"strategy": CANARY}, False),
        ({"strategy": {"type": "BlueGreen"}, "gates": []}, False),
        ({"strategy": {"type": "Shadow"}, "gates": []}, False),
        ({"strategy": {"type": "Immediate"}, "gates": []}, False),
        ({"strategy": CANARY | {"ungated": True}, "gates": []}, False),
        ({"strategy": CANARY, "gates": [ERRORS | {"name": "slo"}]}, True),
        ({"strategy": CANARY, "gates": [SLO | OBSERVED | {"name": "other"}]}, True),
        ({"strategy": CANARY, "gates": FULL}, True),
        ({"strategy": TRIAL, "gates": [BEST]}, True),
        ({"strategy": TRIAL, "gates": [BEST, SLO]}, False),
        ({"gates": [ERRORS, FAST]}, True),
        ({"gateTemplates": HOUSE}, False),
    ],
)
def test_local_mode_and_api_server_both_require_an_absolute_gate(admission, fields, is_refused):
    document = deployment(fallback={}, **fields)
    ours = "".join(one.message for one in validate_spec(Spec.model_validate(document["spec"])))
    for answer in (ours, admission.says(document)):
        assert REFUSAL in answer if is_refused else not answer


def test_gates_of_templates_count_once_merged():
    spec = Spec.model_validate(deployment(fallback={}, gateTemplates=HOUSE)["spec"])
    resolve_spec(spec, index_templates([GateTemplate.model_validate(template(SLO))]))
    with pytest.raises(SpecError) as told:
        resolve_spec(spec, index_templates([GateTemplate.model_validate(template(FAST))]))
    assert [problem.rule for problem in told.value.problems] == ["fallback-has-an-absolute-gate"]

"""Names that an engine cannot use are told where a deployment is new."""

import pytest
from sluice_operator.api.load import parse
from sluice_operator.api.validation.deployment import find_invalid_names
from support.admission.objects import deployment


def named(name: str, **backend: str):
    return parse(deployment(backend=backend) | {"metadata": {"name": name}})


@pytest.mark.parametrize(
    ("name", "backend", "said"),
    [
        ("7-day-churn", {"type": "SeldonV1"}, "must begin with a letter"),
        ("7-day-churn", {"isolation": "Server"}, "must begin with a letter"),
        ("a" * 44, {"isolation": "Server"}, "at most 43 characters"),
    ],
)
def test_a_new_name_that_the_engine_cannot_use_is_told_with_the_reason(name, backend, said):
    wanted = named(name, **backend)
    (told,) = find_invalid_names([wanted])
    assert told.startswith(f"{name}: metadata.name: ")
    assert said in told
    assert not list(find_invalid_names([wanted], {name}))


@pytest.mark.parametrize(
    ("name", "backend"),
    [("7-day-churn", {}), ("a" * 45, {"type": "SeldonV1"}), ("a" * 43, {"isolation": "Server"})],
)
def test_what_the_engine_can_use_is_taken(name, backend):
    assert not list(find_invalid_names([named(name, **backend)]))

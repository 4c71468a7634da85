"""Names that an engine cannot use are reported for new deployments."""

import pytest
from sluice_core.api.load import parse
from sluice_core.api.validation.deployment import find_invalid_names
from support.admission.objects import deployment
from support.messages import assert_message


def named(name: str, **backend: str):
    return parse(deployment(backend=backend) | {"metadata": {"name": name}})


@pytest.mark.parametrize(
    ("name", "backend", "limits"),
    [
        ("7-day-churn", {"type": "SeldonV1"}, []),
        ("7-day-churn", {"isolation": "Server"}, []),
        ("a" * 44, {"isolation": "Server"}, [43]),
    ],
)
def test_a_new_name_that_the_engine_cannot_use_is_reported_with_the_reason(name, backend, limits):
    wanted = named(name, **backend)
    (told,) = find_invalid_names([wanted])
    assert_message(told, name, "metadata.name", *limits)
    assert not list(find_invalid_names([wanted], {name}))


@pytest.mark.parametrize(
    ("name", "backend"),
    [("7-day-churn", {}), ("a" * 45, {"type": "SeldonV1"}), ("a" * 43, {"isolation": "Server"})],
)
def test_a_name_that_the_engine_can_use_is_accepted(name, backend):
    assert not list(find_invalid_names([named(name, **backend)]))

import pytest
from sluice_components.errors import ProjectError
from support.messages import assert_message, raises


def test_paths_and_ports_do_not_reach_the_snapshot(tmp_path):
    with raises(ProjectError, "UnknownField", "marign"):
        raise ProjectError(f"{tmp_path}/a.yaml: marign at 127.0.0.1:40123", code="UnknownField")


def test_another_code_fails():
    with pytest.raises(AssertionError), raises(ProjectError, "UnknownField"):
        raise ProjectError("text", code="MissingField")


def test_a_missing_name_fails():
    with pytest.raises(AssertionError, match="margin"):
        assert_message("unknown field", "margin")

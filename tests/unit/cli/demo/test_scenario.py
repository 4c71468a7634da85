"""Errors in `demo.yaml` are reported with file and field."""

import pytest
from sluice.services.demo.scenario import DemoScenario
from sluice_core.errors import SpecError
from support.house import ROOT
from support.messages import assert_message, raises

SOUND = (ROOT / "examples" / "flights" / "demo.yaml").read_text()


def complaint(folder, text, code="InvalidScenario"):
    (folder / "demo.yaml").write_text(text)
    with pytest.raises(SpecError) as error:
        DemoScenario.load(folder / "demo.yaml")
    assert error.value.code == code
    assert str(error.value).startswith(f"{folder / 'demo.yaml'}: ")
    return str(error.value)


def test_the_flights_scenario_is_valid():
    script = DemoScenario.load(ROOT / "examples" / "flights" / "demo.yaml")
    assert [act.name for act in script.acts] == ["v2", "v3", "v4"]
    assert script.acts[0].limit_seconds > script.acts[1].limit_seconds


def test_a_missing_file_is_reported(tmp_path):
    with raises(SpecError, "UnreadableFile", "demo.yaml", "No such file"):
        DemoScenario.load(tmp_path / "demo.yaml")


def test_invalid_yaml_is_reported(tmp_path):
    assert_message(complaint(tmp_path, "deployment: [", "InvalidYaml").splitlines()[0])


@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        ("per_second: 30", "per_second: 0", "traffic.per_second: Input should be greater than 0"),
        ("sticky_share: 0.3", "sticky_share: 3", "traffic.sticky_share: Input should be less"),
        ("deployment: flights-late", "deploy: flights-late", "deployment: Field required"),
        ("story: two winter", "stroy: two winter", "opening.stroy: Extra inputs"),
    ],
)
def test_an_invalid_field_is_reported(tmp_path, old, new, words):
    assert words in complaint(tmp_path, SOUND.replace(old, new, 1))


def test_a_scenario_requires_at_least_one_act(tmp_path):
    text = SOUND[: SOUND.index("acts:")] + "acts: []\n"
    assert "acts: Tuple should have at least 1 item" in complaint(tmp_path, text)

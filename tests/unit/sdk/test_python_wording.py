"""What a Python caller sees: the wording of errors and warnings, and displays."""

import pkgutil
import re
from importlib.metadata import version

import pandas as pd
import pytest
import sluice
from sluice.services.messages import python_wording
from sluice.services.messages.python_wording import reword


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("pass --fill 'home town=none'; or --to", "pass `fill={'home town': 'none'}`; or `to`"),
        ("pass --fill decimal=','", "pass `fill={'decimal': ','}`"),
        ("run `sluice package --to x` on '--to' with --other", None),
        ("see `kubectl get rrun --namespace shop`, or kubectl logs --namespace shop", None),
        ("run `sluice up --foreground`, or `sluice open gateway`", None),
        ("Run `sluice up --home /srv/a`", "Call `client.up()`"),
        ("see `sluice rollout get churn -n shop`", "see `client.rollout('churn').status()`"),
        ("with `sluice rollout resume`", "with `client.rollout(name).resume()`"),
        ("`sluice retrain churn --force`", "`client.retrain('churn', force=True)`"),
        ("`sluice token create churn app`", "`client.create_token('churn', 'app')`"),
        ("check -n and --context", "check `namespace` and `context`"),
        ("use `-n shop`", "use `namespace='shop'`"),
        ("pass --target COLUMN, or add --correct", "pass `target`, or add `correct=True`"),
    ],
)
def test_advice_is_reworded_once(text, expected):
    reworded = reword(text, {"--fill": "fill", "--to": "to"})
    assert reworded == (expected or text)
    assert reword(reworded) == reworded


def test_every_suggested_method_exists():
    for call in python_wording._CALLS.values():
        first, *chained = re.findall(r"\.(\w+)\(", call)
        assert hasattr(sluice.Client, first), call
        owner = {"rollout": "sluice:Rollout", "pipeline": "sluice:TrainingPipeline"}.get(first)
        assert all(hasattr(pkgutil.resolve_name(owner or ""), name) for name in chained), call


@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.predict("churn", pd.DataFrame({"age": [1]})),
        lambda client: client.deploy("models:/churn/1"),
        lambda client: client.write_deployment("churn"),
        lambda client: client.load_model("models:/churn/1"),
        lambda client: client.run("churn/1"),
        lambda client: client.rollout("churn"),
        lambda client: client.monitor("churn"),
        lambda client: client.reviews("churn"),
        lambda client: client.retrain("churn"),
    ],
)
def test_an_error_in_an_empty_folder_names_no_command_or_flag(call, tmp_path):
    with pytest.raises(sluice.SluiceError) as raised:
        call(sluice.Client(home=tmp_path / "home", workspace=tmp_path / "workspace"))
    assert not re.search(r"`sluice | --?[a-z]", str(raised.value))


def test_the_version_is_that_of_the_command_line():
    assert sluice.__version__ == version("sluice-cli")


def test_a_check_with_a_warning_is_not_shown_as_passed():
    check = sluice.Check(name="baseline", passed=True, detail="no better", is_warning=True)
    html = sluice.Run(id="1", name="churn", metrics={}, checks=(check,))._repr_html_()
    assert ">warning<" in html
    assert "passed" not in html

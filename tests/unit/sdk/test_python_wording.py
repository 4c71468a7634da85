"""What a Python caller sees: the wording of errors and warnings, and displays."""

import pickle
import pkgutil
import re
import tomllib
from importlib.metadata import version

import pandas as pd
import pytest
import sluice
from sluice._boundary import translate_errors
from sluice.services.installation.target import Target, name_namespace
from sluice.services.messages import python_wording
from sluice.services.messages.errors import choose_error_class
from sluice.services.messages.python_wording import render, render_stored
from sluice_base.errors import CodedError
from sluice_base.text import Text
from sluice_pipelines.errors import PipelineFailedError
from support.house import ROOT


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("pass --fill 'home town=none'; or --to", "pass `fill={'home town': 'none'}`; or `to`"),
        ("pass --fill decimal=','", "pass `fill={'decimal': ','}`"),
        ("run `sluice package --to x` on '--to' with --other", None),
        ("see `kubectl get rrun --namespace shop`, or kubectl logs --namespace shop", None),
        ("run `sluice up --foreground`, or `sluice open gateway`", None),
        ("Run `sluice up --home /srv/a`", "Run `client.up()`"),
        ("see `sluice rollout get churn -n shop`", "see `client.rollout('churn').status()`"),
        ("with `sluice rollout resume`", "with `client.rollout(name).resume()`"),
        ("`sluice retrain churn --force`", "`client.retrain('churn', force=True)`"),
        ("`sluice token create churn app`", "`client.create_token('churn', 'app')`"),
        ("pass --other a=[1] or --other decimal=','", None),
        ("use `promote --full`", "use `promote(full=True)`"),
        ("an open quote in `sluice monitor 'a`", None),
        ("pass --target COLUMN, or add --correct", "pass `target`, or add `correct=True`"),
    ],
)
def test_advice_in_a_stored_text_is_reworded_once(text, expected):
    reworded = render_stored(text, {"--fill": "fill", "--to": "to"})
    assert reworded == (expected or text)
    assert render_stored(reworded) == reworded


@pytest.mark.parametrize(
    ("text", "cli", "python"),
    [
        (
            Text("check {-n} and {--context}"),
            "check -n and --context",
            "check `namespace` and `context`",
        ),
        (Text("use {}", name_namespace("shop")), "use `-n shop`", "use `namespace='shop'`"),
        (Text("pass {--skip ledger}"), "pass --skip ledger", "pass `skip='ledger'`"),
        (Text("pass {--other}"), "pass --other", "pass --other"),
        (
            Target(namespace="shop").name_command("monitor", "a b"),
            "`sluice monitor 'a b' -n shop`",
            "`client.monitor('a b')`",
        ),
    ],
)
def test_each_front_end_shows_advice_in_its_own_syntax(text, cli, python):
    assert (text, render(text, {"--skip": "skip"})) == (cli, python)


def test_an_error_has_its_fields_and_keeps_the_users_text(tmp_path):
    workspace = tmp_path / "copy --home {0} `sluice up`"
    with pytest.raises(sluice.NotFoundError) as raised:
        sluice.Client(home=tmp_path, workspace=workspace).write_deployment("churn")
    error = pickle.loads(pickle.dumps(raised.value))
    assert str(workspace) in error.problem
    assert error.hint.startswith(
        "run `client.train()` or `client.import_model()`, check `workspace`"
    )
    assert str(error) == f"{error.problem}; {error.hint}"


def test_no_field_of_an_error_shows_a_password():
    url = "postgresql://ann:secret@db.invalid/ledger"
    with pytest.raises(sluice.SluiceError) as raised, translate_errors():
        raise CodedError(url, hint=f"check {url}", params={"url": url})
    assert "db.invalid" in raised.value.params["url"]
    assert "secret" not in repr((raised.value, vars(raised.value)))


def test_the_problem_is_masked_as_strictly_as_the_message():
    with pytest.raises(sluice.SluiceError) as raised, translate_errors():
        raise CodedError("h/x?auth=letmein is invalid", hint="use s3://b")
    assert "letmein" not in raised.value.problem


def test_advice_in_the_log_of_a_pod_is_shown_for_python():
    with pytest.raises(sluice.TrainingError, match=r"client\.pipeline"), translate_errors():
        raise PipelineFailedError("ingest", "run `sluice pipeline upload`", "a.log")


def test_every_code_of_a_missing_object_is_a_not_found_error():
    codes = tomllib.loads((ROOT / "tools/page/error_codes.toml").read_text())
    missing = [code for code in codes if code.endswith(("NotFound", "NotInstalled"))]
    assert {choose_error_class(CodedError(), code) for code in missing} == {sluice.NotFoundError}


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


def test_a_missing_deployment_is_a_parameter(tmp_path):
    with pytest.raises(sluice.NotFoundError) as raised:
        sluice.Client(home=tmp_path, workspace=tmp_path).load_model("chrun")
    assert raised.value.params == {"deployment": "chrun"}
    assert str(raised.value).count("models:/chrun/") == 1

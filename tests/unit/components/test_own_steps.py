"""Own steps and checks: how their code is found, digested and called, and what they may return."""

import textwrap

import numpy as np
import pandas as pd
import pytest
from sluice_components.dataset import write_frame
from sluice_components.errors import OwnCodeError, ProjectError
from sluice_components.evaluate.stage import EvaluationConfig, evaluate
from sluice_components.own_steps.checks import run_check_plain
from sluice_components.own_steps.plan import plan_step
from sluice_components.own_steps.stage import run_step
from sluice_components.project.config import as_parameter
from sluice_components.project.load import load_project
from sluice_pipelines.manifest import format_pipeline
from sluice_pipelines.pod.run import StepConfigs
from sluice_pipelines.settings import ClusterSettings
from sluice_pipelines.train import ClusterTarget, training_pipeline
from support.data.training_rows import FEATURES, TARGET, examples, fitted, trips
from yaml import safe_dump

ROWS = trips(300).assign(day=pd.date_range("2024-01-01", periods=300).astype("datetime64[us]"))
TYPES = {"distance": "float", "hour": "integer", "carrier": "string", "day": "timestamp"}
HEADER = "import time\nimport numpy as np\nimport pandas as pd\n\n"


def load(folder, source, *, computes=False, **sections):
    """Load a project of trips whose module `own` has this source."""
    types = TYPES | {TARGET: "integer"} | ({"extra": "float"} if computes else {})
    numeric = ["distance", "hour", *(["extra"] if computes else [])]
    document = {
        "name": "trips",
        "source": {"path": "trips.csv"},
        "steps": [{"function": "own.f", "computes": ["extra"] if computes else []}],
        "schema": [{"name": name, "type": kind} for name, kind in types.items()],
        "target": {"column": TARGET},
        "features": {"numeric": numeric, "categorical": ["carrier"]},
        "split": {"method": "stratified", "holdout": 0.3},
        "estimator": {"class": "sklearn.linear_model.LogisticRegression"},
    }
    (folder / "own.py").write_text(source)
    (folder / "sluice.yaml").write_text(safe_dump(document | sections))
    return load_project(folder / "sluice.yaml")


def define(body, parameters="rows"):
    return f"{HEADER}def f({parameters}):\n{textwrap.indent(body, '    ')}\n"


def run(folder, body, rows=ROWS, **options):
    project = load(folder, define(body), **options)
    return run_step(rows, *plan_step(project, project.steps[0]))


@pytest.mark.parametrize(
    "body",
    [
        "return rows[rows.hour > 9]",
        "return rows[rows.hour > 9].sort_values('distance').reset_index(drop=True)",
        "return rows.merge(pd.DataFrame({'hour': range(10, 24), 'other': 1}))",
        "return rows[rows.hour > 9].astype({'hour': 'float32', 'carrier': 'category'})",
        "rows.loc[rows.hour <= 9, 'hour'] = 0\nreturn rows[rows.hour > 0]",
    ],
)
def test_a_step_may_drop_and_reorder_rows(tmp_path, body):
    given = ROWS.copy()

    table = run(tmp_path, body, given)

    pd.testing.assert_frame_equal(
        table.sort_values("id", ignore_index=True), ROWS[ROWS.hour > 9].reset_index(drop=True)
    )
    pd.testing.assert_frame_equal(given, ROWS)


@pytest.mark.parametrize(
    ("body", "code", "part"),
    [
        ("return rows['nothing']", "FunctionFailed", "own.py:6: KeyError"),
        ("raise SystemExit(0)", "FunctionFailed", "own.py:6: SystemExit"),
        ("return pd.read_csv('trips.csv')", "FunctionFailed", "FileNotFoundError"),
        ("rows.dropna()", "InvalidFunctionResult", "None"),
        ("return rows.hour", "InvalidFunctionResult", "Series"),
        ("return rows.iloc[:0]", "InvalidFunctionResult", "no rows"),
        ("return rows.drop(columns='hour')", "InvalidFunctionResult", "hour"),
        ("return rows.assign(hour=rows.hour + 0.5)", "InvalidFunctionResult", "hour"),
        ("return rows.fillna({'distance': 0})", "StepChangesInputs", "distance"),
        ("rows['hour'] += 100\nreturn rows", "StepChangesInputs", "hour"),
        ("return rows.assign(late=1 - rows.late)", "StepChangesInputs", "late"),
        ("return pd.concat([rows, rows[rows.late == 1]])", "StepRepeatsRows", "hold-out"),
        ("return rows.sample(99, random_state=np.random.default_rng())", "FunctionIsRandom", "f"),
    ],
)
def test_an_unusable_step_fails(tmp_path, monkeypatch, body, code, part):
    ROWS.to_csv(tmp_path / "trips.csv")
    monkeypatch.chdir(tmp_path)

    with pytest.raises(OwnCodeError) as raised:
        run(tmp_path, body)

    assert raised.value.code == code
    assert part in str(raised.value)


def test_the_global_generators_are_seeded(tmp_path):
    first, second = (run(tmp_path, "return rows.sample(99)") for _ in range(2))

    pd.testing.assert_frame_equal(first, second)


def test_a_step_that_hangs_is_interrupted_at_its_line(tmp_path, capsys):
    body = "while True:\n  try: time.sleep(9)\n  except Exception: pass"

    with pytest.raises(OwnCodeError, match=r"^own\.py:7: ") as raised:
        run(tmp_path, body, steps=[{"function": "own.f", "timeout": "1s"}])

    assert raised.value.code == "FunctionTimedOut"
    assert capsys.readouterr().err.splitlines()[1] == '  File "own.py", line 7, in f'


def test_an_error_hides_its_message_if_the_table_has_personal_data(tmp_path, capsys):
    schema = [{"name": n, "type": kind, "personal": n == "day"} for n, kind in TYPES.items()]
    schema.append({"name": TARGET, "type": "integer"})

    with pytest.raises(OwnCodeError) as raised:
        run(tmp_path, "return int(rows.carrier.min())", schema=schema)

    assert "AA" not in str(raised.value) + capsys.readouterr().err


@pytest.mark.parametrize(
    ("formula", "time", "leak"),
    [
        ("np.log(rows.distance) / rows.hour", None, None),
        ("rows.hour.rolling(3).mean()", "day", None),
        ("rows.hour.shift(-1)", "day", "other rows"),
        ("rows.distance - rows.distance.mean()", None, "other rows"),
        ("rows.groupby('carrier').late.transform('mean')", None, "other rows"),
        ("rows.late * 2", None, "the label"),
    ],
)
def test_a_computed_feature_may_not_use_the_label_or_later_rows(tmp_path, formula, time, leak):
    options = {"computes": True, "time": time}
    body = f"return rows.assign(extra={formula})"

    if leak is None:
        assert run(tmp_path, body, **options)["extra"].dtype == "float64"
    else:
        with pytest.raises(OwnCodeError, match=leak) as raised:
            run(tmp_path, body, **options)
        assert raised.value.code == "StepLeaksData"


def test_rows_with_unreadable_cells_go_around_a_step(tmp_path):
    rows = ROWS.assign(**{"unreadable:distance": pd.Series({3: "far"}, dtype="str")})

    table = run(tmp_path, "assert len(rows) == 299\nreturn rows.head(5)", rows)

    assert table["unreadable:distance"].notna().tolist() == [False] * 3 + [True] + [False] * 2


def test_the_digest_covers_only_the_code_that_a_function_can_reach(tmp_path):
    source = "import shop.rules\ndef g(): return 1\ndef h(): return 2\ndef f(rows): return g()\n"
    (tmp_path / "shop").mkdir()
    (rules := tmp_path / "shop" / "rules.py").write_text("LIMIT = 1")

    def digest(text):
        return load(tmp_path, text).steps[0].digest

    first = digest(source)
    assert digest(source.replace("return 2", "\n  return 3") + "# a comment") == first
    assert digest(source.replace("return 1", "return 3")) != first
    rules.write_text("LIMIT = 2")
    assert digest(source) != first


@pytest.mark.parametrize(
    ("source", "steps", "code"),
    [
        ("def f(rows): ...", ["other.f"], "FileNotFound"),
        ("def g(rows): ...", ["own.f"], "UnknownFunction"),
        ("def f(rows:", ["own.f"], "InvalidSyntax"),
        ("password = 'hunter2-x'\ndef f(rows): ...", ["own.f"], "SecretInCode"),
        ("def f(rows): ...", ["own.f", "own.f"], "DuplicateFunction"),
        ("def f(rows): ...", [{"function": "own.f", "computes": ["x"]}], "UnknownColumn"),
        ("def f(rows): ...", [{"function": "own.f", "libraries": ["a>1"]}], "InvalidRequirements"),
        ("", [{"function": "own.f", "files": {"../own.py": ""}}], "InvalidCodePath"),
    ],
)
def test_mistakes_are_found_when_the_project_is_loaded(tmp_path, source, steps, code):
    with pytest.raises(ProjectError) as raised:
        load(tmp_path, source, steps=steps)

    assert [one.code for one in raised.value.problems] == [code]


def test_own_tasks_have_their_own_names_resources_and_images_but_no_credentials(tmp_path):
    project = load(tmp_path, define("return rows"), checks={"own": ["own.f"]})
    own = {"step-f": {"memory": "3Gi", "image": "shop/steps:1.0"}}
    cluster = ClusterTarget(settings=ClusterSettings.model_validate({"steps": own}))

    compiled = StepConfigs.read(format_pipeline(training_pipeline(project, cluster=cluster)))

    step, check = compiled.build_attempt("step-f"), compiled.build_attempt("check-f")
    assert (step.image, step.resources["resourceMemoryRequest"]) == ("shop/steps:1.0", "3Gi")
    assert check.image == cluster.settings.image
    assert "secretAsEnv" not in {*step.platform, *check.platform}


@pytest.fixture(scope="module")
def evaluation():
    config = EvaluationConfig(target=TARGET, features=FEATURES.names)
    return evaluate(fitted(trips()).model, examples(trips()), examples(trips(seed=9)), config)


def check(folder, evaluation, body):
    """Return the refusals after a check with this body."""
    source = define(body, "rows, metrics")
    project = load(folder, source, steps=[], checks={"own": ["own.f"]})
    names = ("predictions", "earlier", "evaluation", "report", "verdict")
    paths = {name: str(folder / name) for name in names}
    write_frame(ROWS.assign(prediction=np.ones(len(ROWS))), paths["predictions"])
    (folder / "earlier").write_text(evaluation.model_dump_json())
    code = as_parameter(project.checks.own[0])
    return run_check_plain(paths, code, {"title": "", "seed": 0}).refusals


@pytest.mark.parametrize(
    ("body", "refusals"),
    [
        ("return metrics['roc_auc'] > 0.5", ()),
        ("return (rows.prediction == rows.late).all()", ("own.f: the check returned False",)),
        ("return 'too many false alarms'", ("own.f: too many false alarms",)),
    ],
)
def test_a_check_accepts_or_rejects_the_model(tmp_path, evaluation, body, refusals):
    assert check(tmp_path, evaluation, body) == refusals


@pytest.mark.parametrize(
    ("body", "code"),
    [
        ("rows.prediction.mean() > 2", "InvalidFunctionResult"),
        ("return 0.3", "InvalidFunctionResult"),
        ("return ''", "InvalidFunctionResult"),
        ("return rows.prediction > 2", "InvalidFunctionResult"),
        ("assert False", "FunctionFailed"),
        ("return str(time.perf_counter_ns())", "FunctionIsRandom"),
    ],
)
def test_only_true_accepts_a_model(tmp_path, evaluation, body, code):
    with pytest.raises(OwnCodeError) as raised:
        check(tmp_path, evaluation, body)

    assert raised.value.code == code


@pytest.mark.parametrize(
    ("test", "is_refused"),
    [
        ("rows.smoker != 'yes'", True),
        ("~rows['smoker'].isin(['Yes', 'Y'])", True),
        ("rows.smoker.map({'yes': 1, 'no': 0}).isna()", True),
        ("rows.carrier != ' AA'", True),
        ("rows.smoker.isin([True, 'yes'])", False),
        ("rows.carrier != 'no'", False),
    ],
)
def test_a_comparison_with_text_that_was_parsed_is_refused(tmp_path, test, is_refused):
    rows, body = ROWS.assign(smoker=ROWS.hour > 9), f"return rows[{test}]"
    if not is_refused:
        assert len(run(tmp_path, body, rows))
        return
    with pytest.raises(OwnCodeError, match=r"own.py:6 compares '\w+' with") as error:
        run(tmp_path, body, rows)
    assert error.value.code == "ComparisonNeverMatches"

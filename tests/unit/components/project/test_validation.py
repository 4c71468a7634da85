import pytest
from sluice_components.errors import ProjectError
from sluice_components.project.load import load_project
from sluice_components.project.target import Task
from support.data.project_problems import assert_problem
from support.data.project_texts import changed, write_project

LOGISTIC = "sklearn.linear_model.LogisticRegression"
JOIN = (
    "- {source: {path: raw/plans.csv}, on: [plan], columns: [price], rename: {price: plan_price}}"
)


def complaint(tmp_path, *changes):
    with pytest.raises(ProjectError) as error:
        load_project(write_project(tmp_path, changed(*changes)))
    return error.value


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        (
            "numeric: [age",
            "numeric: [agee",
            (
                "UnknownColumn",
                "features.numeric[0]",
                "13:22: features.numeric[0]",
                "'agee'",
                "'age'",
            ),
        ),
        (
            "column: months",
            "column: moths",
            ("UnknownColumn", "target.column", "11:10: target.column", "'moths'", "'months'"),
        ),
        (
            "numeric: [age",
            "numeric: [plan",
            ("ColumnTypeMismatch", "features.numeric[0]", "'plan'", "string"),
        ),
        (
            "categorical: [plan]",
            "categorical: [plan, age, age]",
            ("DuplicateFeature", "features.categorical[1]", "'age'"),
        ),
        (
            "categorical: [plan]",
            "dates: [plan]",
            ("ColumnTypeMismatch", "features.dates[0]", "string", "timestamp"),
        ),
        (
            "categorical: [plan]",
            "text: [signed_up]",
            ("ColumnTypeMismatch", "features.text[0]", "'signed_up'", "timestamp"),
        ),
        (
            "numeric: [age",
            "numeric: [months",
            ("TargetIsFeature", "features.numeric[0]", "'months'"),
        ),
        (
            "above: 12, name: loyal",
            "name: loyal",
            ("EstimatorTaskMismatch", "estimator.class", "`target.above`"),
        ),
        (
            "above: 12, name: loyal",
            "name: loyal",
            (
                "MetricTaskMismatch",
                "acceptance[0].metric",
                "regression",
                "roc_auc",
                "mean_absolute_error",
            ),
        ),
        ("above: 12,", "above: 12, task: regression,", ("ConflictingFields", "target", "`above`")),
        (
            "above: 12,",
            "above: 12, interval: 0.8,",
            ("IntervalRequiresRegression", "target.interval"),
        ),
        (
            "column: months, above: 12",
            "column: plan, task: regression",
            ("ColumnTypeMismatch", "target.column", "'plan'", "string", "integer", "float"),
        ),
        (
            "metric: roc_auc",
            "metric: rocauc",
            ("InvalidChoice", "acceptance[0].metric", "'roc_auc'?"),
        ),
        (
            "metric: roc_auc",
            "metric: r2",
            ("MetricTaskMismatch", "acceptance[0].metric", "classification", "r2", "accuracy"),
        ),
        (
            "column: months",
            "column: plan",
            ("ColumnTypeMismatch", "target.column", "'plan'", "string"),
        ),
        ("name: loyal}", "name: age}", ("DuplicateColumn", "target.name", "'age'")),
        ("time: signed_up", "time: signed", ("UnknownColumn", "time", "12:1: time", "'signed'")),
        ("time: signed_up", "time: age", ("ColumnTypeMismatch", "time", "'age'", "integer")),
        (
            "{method: temporal, holdout: 0.2, gap: 1d}",
            "{method: grouped, by: [plan, agee], holdout: 0.2}",
            ("UnknownColumn", "split.by", "'agee'", "'age'"),
        ),
        (
            "{method: temporal, holdout: 0.2, gap: 1d}",
            "{method: grouped, by: months, holdout: 0.2}",
            ("TargetIsGroup", "split.by", "'months'"),
        ),
        ("time: signed_up\n", "", ("MissingTimeColumn", "split.method", "'time'")),
        ("type: timestamp", "type: timestamp, nullable: true", ("NullableTime", "time")),
        (
            "name: age, type: integer, minimum: 0",
            "name: age, type: string, minimum: 0",
            ("UnsupportedConstraint", "schema[2].minimum"),
        ),
        ("name: age, type", "name: plan, type", ("DuplicateColumn", "schema[2].name", "'plan'")),
        ("name: age, type", "name: reasons, type", ("ReservedName", "schema[2].name", "'reasons'")),
        (
            "time: signed_up",
            "time: signed_up\nentity: [id]",
            ("UnknownColumn", "entity[0]", "'id'"),
        ),
        (
            "time: signed_up",
            "time: signed_up\nslices: [regin]",
            ("UnknownColumn", "slices[0]", "'regin'"),
        ),
        (
            "time: signed_up",
            "time: signed_up\nprotected: [ag]",
            ("UnknownColumn", "protected[0]", "'age'"),
        ),
    ],
)
def test_names_and_types_are_checked_between_sections(tmp_path, old, new, problem):
    assert_problem(complaint(tmp_path, (old, new)), *problem)


@pytest.mark.parametrize(
    ("rules", "problem"),
    [
        ("unique: [[plan, aeg]]", ("UnknownColumn", "quality.unique[0]", "'aeg'", "'age'")),
        ("compare: [age]", ("InvalidComparison", "quality.compare[0]")),
        (
            "compare: [months >= agee]",
            ("InvalidOperand", "quality.compare[0]", "'agee'", "float", "'age'"),
        ),
        ("compare: [plan != basic]", ("InvalidOperand", "quality.compare[0]", "'basic'")),
        ("compare: [plan > age]", ("UnorderedType", "quality.compare[0]", "'plan'", "string")),
        ("compare: [age > signed_up]", ("ColumnTypeMismatch", "quality.compare[0]")),
        ("mean: {plan: [1, 2]}", ("ColumnTypeMismatch", "quality.mean.plan", "'plan'", "string")),
        ("mean: {age: [3, 2]}", ("InvalidRange", "quality.mean.age", "[30, 50]")),
    ],
)
def test_quality_rules_are_checked_against_the_columns(tmp_path, rules, problem):
    found = complaint(tmp_path, ("time: signed", f"quality: {{{rules}}}\ntime: signed"))
    assert_problem(found, *problem)


def test_valid_quality_rules_are_read(tmp_path):
    rules = "compare: [age >= 18, signed_up < 2030-01-01, 'plan != \"none\"'], unique: [plan]"
    text = changed(("time: signed", f"quality: {{{rules}}}\ntime: signed"))

    assert load_project(write_project(tmp_path, text)).quality.unique == (("plan",),)


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ("[basic, family]", "[basic, family], personal: true", ()),
        (
            ", categories: [basic, family]",
            ", personal: true",
            ("PersonalFeature", "features.categorical[0]"),
        ),
        ("type: timestamp", "type: timestamp, personal: true", ("PersonalTime", "time")),
    ],
)
def test_personal_columns_are_refused_where_their_values_would_be_exposed(
    tmp_path, old, new, problem
):
    if problem:
        assert_problem(complaint(tmp_path, (old, new)), *problem)
    else:
        assert load_project(write_project(tmp_path, changed((old, new)))).columns[1].personal


def test_numbers_have_no_categories(tmp_path):
    found = complaint(tmp_path, ("maximum: 120", 'maximum: 120, categories: ["1"]'))

    assert_problem(found, "UnsupportedConstraint", "schema[2].categories", "integer", "string")


def test_a_window_needs_a_time_column(tmp_path):
    found = complaint(
        tmp_path,
        ("time: signed_up", "window: {start: 2024-01-01}"),
        ("{method: temporal, holdout: 0.2, gap: 1d}", "{method: stratified, holdout: 0.2}"),
    )

    assert_problem(found, "MissingTimeColumn", "window", "'time'")


@pytest.mark.parametrize(
    ("new", "problem"),
    [
        (
            JOIN.replace("price: plan_price}", "price: plan}"),
            ("JoinColumnConflict", "joins[0].rename.price", "'plan'"),
        ),
        (f"{JOIN}\n{JOIN}", ("JoinColumnConflict", "joins[1].rename.price", "'plan_price'")),
        (
            JOIN.replace("[price]", "[price, price]"),
            ("JoinColumnConflict", "joins[0].rename.price", "'plan_price'"),
        ),
        (
            JOIN.replace("rename: {price", "rename: {prize"),
            ("UnknownJoinColumn", "joins[0].rename.prize", "'prize'"),
        ),
        (
            JOIN.replace("[price]", "[price, colour]"),
            ("UnusedJoinColumn", "joins[0].columns[1]", "'colour'"),
        ),
    ],
)
def test_joined_columns_must_have_unique_names_and_be_used(tmp_path, new, problem):
    assert_problem(complaint(tmp_path, (JOIN, new)), *problem)


def test_a_joined_column_may_serve_as_the_key_of_a_later_join(tmp_path):
    first = "- {source: {path: raw/homes.csv}, on: [age], columns: [town]}"
    second = JOIN.replace("on: [plan]", "on: [town]")

    project = load_project(write_project(tmp_path, changed((JOIN, f"{first}\n{second}"))))

    assert [join.names for join in project.joins] == [("town",), ("plan_price",)]


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        (
            "LogisticRegression",
            "LogisticRegresion",
            (
                "EstimatorNotFound",
                "estimator.class",
                "15:13: ",
                "model.LogisticRegresion",
                LOGISTIC,
            ),
        ),
        (
            "linear_model.Log",
            "linear_modle.Log",
            ("EstimatorNotFound", "estimator.class", LOGISTIC),
        ),
        (
            "LogisticRegression",
            "Ridge",
            ("EstimatorTaskMismatch", "estimator.class", "sklearn.linear_model.Ridge"),
        ),
        ("LogisticRegression", "ridge_regression", ("EstimatorNotFound", "estimator.class")),
        (
            "{C: 1.0}",
            "{max_iters: 5}",
            (
                "UnknownParameter",
                "estimator.parameters.max_iters",
                "LogisticRegression",
                "'max_iter'",
            ),
        ),
        (
            "linear_model.LogisticRegression",
            "ensemble.VotingClassifier",
            ("MissingParameter", "estimator.parameters", "'estimators'"),
        ),
        (LOGISTIC, "nolibrary.Model", ("EstimatorNotFound", "estimator.class", "nolibrary")),
        (
            LOGISTIC,
            "xgboost.XGBClasifier",
            ("EstimatorNotFound", "estimator.class", "xgboost.XGBClassifier"),
        ),
        (
            LOGISTIC,
            "xgboost.XGBRegressor",
            ("EstimatorTaskMismatch", "estimator.class", "xgboost.XGBRegressor"),
        ),
    ],
)
def test_the_estimator_is_checked_against_its_signature(tmp_path, old, new, problem):
    assert_problem(complaint(tmp_path, (old, new)), *problem)


def test_a_class_of_another_library_may_take_undeclared_parameters(tmp_path):
    other = changed((LOGISTIC, "xgboost.XGBClassifier"), ("{C: 1.0}", "{max_depth: 3, nthread: 1}"))
    assert load_project(write_project(tmp_path, other)).estimator.class_ == "xgboost.XGBClassifier"


@pytest.mark.slow
def test_a_class_from_a_local_module_is_refused_because_no_server_could_load_it(
    tmp_path, monkeypatch
):
    (tmp_path / "my_own_models.py").write_text("class Mine: ...")
    monkeypatch.syspath_prepend(tmp_path)
    found = complaint(tmp_path, (LOGISTIC, "my_own_models.Mine"))
    assert_problem(found, "EstimatorNotFound", "estimator.class", "my_own_models.Mine")


@pytest.mark.parametrize(
    ("target", "task", "interval"),
    [
        ("{column: months, above: 12}", Task.CLASSIFICATION, None),
        ("{column: months}", Task.REGRESSION, 0.9),
        ("{column: months, interval: 0}", Task.REGRESSION, None),
    ],
)
def test_a_float_target_is_a_regression_unless_a_limit_defines_classes(
    tmp_path, target, task, interval
):
    changes = [("{column: months, above: 12, name: loyal}", target)]
    if task is Task.REGRESSION:
        learner = ("LogisticRegression, parameters: {C: 1.0}", "Ridge")
        changes += [learner, ("roc_auc, minimum: 0.6", "r2, minimum: 0.1")]

    project = load_project(write_project(tmp_path, changed(*changes)))

    assert (project.task, project.interval) == (task, interval)


@pytest.mark.parametrize("target", ["column: months, above: 12", "column: age, task: regression"])
def test_a_floor_needs_a_regression_and_room_below_the_maximum(tmp_path, target):
    change = ("column: months, above: 12", f"{target}, floor: 120")

    assert "target.floor: requires regression" in str(complaint(tmp_path, change))

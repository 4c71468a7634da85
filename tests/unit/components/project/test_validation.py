import pytest
from sluice_components.errors import ProjectError
from sluice_components.project.config import Task
from sluice_components.project.load import load_project
from support.data.project_texts import changed, write_project

LOGISTIC = "sklearn.linear_model.LogisticRegression"
JOIN = (
    "- {source: {path: raw/plans.csv}, on: [plan], columns: [price], rename: {price: plan_price}}"
)


def complaint(tmp_path, *changes):
    with pytest.raises(ProjectError) as error:
        load_project(write_project(tmp_path, changed(*changes)))
    return str(error.value)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (
            "numeric: [age",
            "numeric: [agee",
            "13:22: features.numeric[0]: 'agee' is not a column of the schema; did you mean 'age'?",
        ),
        (
            "column: months",
            "column: moths",
            "11:10: target.column: 'moths' is not a column of the schema; did you mean 'months'?",
        ),
        ("numeric: [age", "numeric: [plan", "'plan' has type string in the schema; here it must"),
        ("categorical: [plan]", "categorical: [plan, age, age]", "'age' is a feature already"),
        (
            "categorical: [plan]",
            "dates: [plan]",
            "has type string in the schema; here it must be t",
        ),
        ("categorical: [plan]", "text: [signed_up]", "features.text[0]: 'signed_up' has type time"),
        ("numeric: [age", "numeric: [months", "'months' is what the model is to predict"),
        ("above: 12, name: loyal", "name: loyal", "give `above` to make two classes of a number"),
        (
            "above: 12, name: loyal",
            "name: loyal",
            "a regression has no roc_auc; take one of mean_absolute_error, ",
        ),
        ("above: 12,", "above: 12, task: regression,", "`above` makes two classes of the number"),
        ("above: 12,", "above: 12, interval: 0.8,", "target.interval: classes have no interval"),
        (
            "column: months, above: 12",
            "column: plan, task: regression",
            "'plan' has type string in the schema; here it must be integer or float",
        ),
        ("metric: roc_auc", "metric: rocauc", "did you mean 'roc_auc'?"),
        ("metric: roc_auc", "metric: r2", "a classification has no r2; take one of accuracy, "),
        ("column: months", "column: plan", "'plan' has type string in the schema"),
        ("name: loyal}", "name: age}", "'age' is a column of the schema already"),
        ("time: signed_up", "time: signed", "12:1: time: 'signed' is not a column of the schema"),
        ("time: signed_up", "time: age", "'age' has type integer in the schema; here it must be"),
        (
            "{method: temporal, holdout: 0.2, gap: 1d}",
            "{method: grouped, by: [plan, agee], holdout: 0.2}",
            "split.by: 'agee' is not a column of the schema; did you mean 'age'?",
        ),
        (
            "{method: temporal, holdout: 0.2, gap: 1d}",
            "{method: grouped, by: months, holdout: 0.2}",
            "split.by: 'months' is what the model is to predict",
        ),
        ("time: signed_up\n", "", "split.method: a temporal split needs the key 'time'"),
        ("type: timestamp", "type: timestamp, nullable: true", "every row needs a time"),
        ("name: age, type: integer, minimum: 0", "name: age, type: string, minimum: 0", "minimum"),
        ("name: age, type", "name: plan, type", "'plan' is in the schema already; keep one"),
        ("name: age, type", "name: reasons, type", "is a name that the quarantine uses"),
        ("time: signed_up", "time: signed_up\nentity: [id]", "entity[0]: 'id' is not a column"),
        ("time: signed_up", "time: signed_up\nslices: [regin]", "slices[0]: 'regin' is not a"),
        ("time: signed_up", "time: signed_up\nprotected: [ag]", "did you mean 'age'?"),
    ],
)
def test_names_and_types_are_checked_between_sections(tmp_path, old, new, message):
    assert message in complaint(tmp_path, (old, new))


@pytest.mark.parametrize(
    ("rules", "message"),
    [
        (
            "unique: [[plan, aeg]]",
            "quality.unique[0]: 'aeg' is not a column of the schema; did you",
        ),
        (
            "compare: [age]",
            "quality.compare[0]: must compare a column with another or with a value",
        ),
        (
            "compare: [months >= agee]",
            "'agee' is neither a column of the schema nor of type float; d",
        ),
        ("compare: [plan != basic]", "write a text in quotes"),
        ("compare: [plan > age]", "'plan' has type string, which has no order"),
        ("compare: [age > signed_up]", "compare columns of one type"),
        ("mean: {plan: [1, 2]}", "quality.mean.plan: 'plan' has type string in the schema"),
        (
            "mean: {age: [3, 2]}",
            "must be the least and the greatest value allowed, such as [30, 50]",
        ),
    ],
)
def test_rules_of_data_quality_fit_the_columns(tmp_path, rules, message):
    assert message in complaint(tmp_path, ("time: signed", f"quality: {{{rules}}}\ntime: signed"))


def test_sound_rules_of_data_quality_are_read(tmp_path):
    rules = "compare: [age >= 18, signed_up < 2030-01-01, 'plan != \"none\"'], unique: [plan]"
    text = changed(("time: signed", f"quality: {{{rules}}}\ntime: signed"))

    assert load_project(write_project(tmp_path, text)).quality.unique == (("plan",),)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("[basic, family]", "[basic, family], personal: true", ""),
        (", categories: [basic, family]", ", personal: true", "the model would hold its values"),
        ("type: timestamp", "type: timestamp, personal: true", "messages name times"),
    ],
)
def test_personal_values_are_not_needed_where_others_see_them(tmp_path, old, new, message):
    if message:
        assert message in complaint(tmp_path, (old, new))
    else:
        assert load_project(write_project(tmp_path, changed((old, new)))).columns[1].personal


def test_numbers_have_no_categories(tmp_path):
    found = complaint(tmp_path, ("maximum: 120", 'maximum: 120, categories: ["1"]'))

    assert "schema[2].categories: type integer has no categories; only string has" in found


def test_a_window_needs_a_time_column(tmp_path):
    found = complaint(
        tmp_path,
        ("time: signed_up", "window: {start: 2024-01-01}"),
        ("{method: temporal, holdout: 0.2, gap: 1d}", "{method: stratified, holdout: 0.2}"),
    )

    assert "window: a window needs the key 'time'" in found


@pytest.mark.parametrize(
    ("new", "message"),
    [
        (
            JOIN.replace("price: plan_price}", "price: plan}"),
            "joins[0].rename.price: the name 'plan' is taken already; choose another",
        ),
        (f"{JOIN}\n{JOIN}", "joins[1].rename.price: the name 'plan_price' is taken already"),
        (
            JOIN.replace("[price]", "[price, price]"),
            "joins[0].rename.price: the name 'plan_price' is taken already",
        ),
        (
            JOIN.replace("rename: {price", "rename: {prize"),
            "joins[0].rename.prize: 'prize' is not among the columns of this join",
        ),
        (
            JOIN.replace("[price]", "[price, colour]"),
            "joins[0].columns[1]: 'colour' is not in the schema, so it would be dropped",
        ),
    ],
)
def test_columns_that_joins_bring_have_free_names_and_a_use(tmp_path, new, message):
    assert message in complaint(tmp_path, (JOIN, new))


def test_a_joined_column_may_serve_as_the_key_of_a_later_join(tmp_path):
    first = "- {source: {path: raw/homes.csv}, on: [age], columns: [town]}"
    second = JOIN.replace("on: [plan]", "on: [town]")

    project = load_project(write_project(tmp_path, changed((JOIN, f"{first}\n{second}"))))

    assert [join.names for join in project.joins] == [("town",), ("plan_price",)]


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (
            "LogisticRegression",
            "LogisticRegresion",
            "15:13: estimator.class: sklearn.linear_model.LogisticRegresion does not exist; did",
        ),
        ("linear_model.Log", "linear_modle.Log", "did you mean sklearn.linear_model.Logistic"),
        ("LogisticRegression", "Ridge", "sklearn.linear_model.Ridge is not a classifier"),
        ("LogisticRegression", "ridge_regression", "does not exist"),
        (
            "{C: 1.0}",
            "{max_iters: 5}",
            "LogisticRegression takes no parameter 'max_iters'; did you mean 'max_iter'?",
        ),
        ("linear_model.LogisticRegression", "ensemble.VotingClassifier", "'estimators'"),
        (LOGISTIC, "nolibrary.Model", "the library nolibrary is not installed here; install it"),
        (LOGISTIC, "xgboost.XGBClasifier", "did you mean xgboost.XGBClassifier?"),
        (LOGISTIC, "xgboost.XGBRegressor", "xgboost.XGBRegressor is not a classifier"),
    ],
)
def test_the_estimator_is_checked_by_its_own_signature(tmp_path, old, new, message):
    assert message in complaint(tmp_path, (old, new))


def test_a_class_of_another_library_may_take_parameters_that_it_does_not_name(tmp_path):
    other = changed((LOGISTIC, "xgboost.XGBClassifier"), ("{C: 1.0}", "{max_depth: 3, nthread: 1}"))
    assert load_project(write_project(tmp_path, other)).estimator.class_ == "xgboost.XGBClassifier"


def test_a_class_of_a_mere_module_is_refused_since_no_server_could_open_it(tmp_path, monkeypatch):
    (tmp_path / "my_own_models.py").write_text("class Mine: ...")
    monkeypatch.syspath_prepend(tmp_path)
    message = complaint(tmp_path, (LOGISTIC, "my_own_models.Mine"))
    assert "my_own_models.Mine is no class of an installed package" in message


@pytest.mark.parametrize(
    ("target", "task", "interval"),
    [
        ("{column: months, above: 12}", Task.CLASSIFICATION, None),
        ("{column: months}", Task.REGRESSION, 0.9),
        ("{column: months, interval: 0}", Task.REGRESSION, None),
    ],
)
def test_a_float_is_learned_as_a_number_unless_a_limit_makes_classes(
    tmp_path, target, task, interval
):
    changes = [("{column: months, above: 12, name: loyal}", target)]
    if task is Task.REGRESSION:
        learner = ("LogisticRegression, parameters: {C: 1.0}", "Ridge")
        changes += [learner, ("roc_auc, minimum: 0.6", "r2, minimum: 0.1")]

    project = load_project(write_project(tmp_path, changed(*changes)))

    assert (project.task, project.interval) == (task, interval)

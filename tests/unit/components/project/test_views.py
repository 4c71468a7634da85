import json

import pytest
from sluice_components.errors import ProjectError
from sluice_components.project.config import Project, as_parameter
from sluice_components.project.load import load_project
from sluice_features.definition import Condition, Key
from support.data.project_problems import assert_problem
from support.data.project_texts import changed, write_project

DAY = 86_400_000_000
VIEW = """\
name: support
source: {path: raw/tickets.csv}
key: {plan: plan_id}
time: opened_at
where: {test: false}
latest: [topic]
rename: {topic: last_topic}
aggregates:
- {name: tickets_7d, count: "*", over: 7d}
- {name: cost_7d, sum: cost, over: 7d, where: {state: [open, done], cost: {above: 0}}}
"""
FEATURES = """\
- {name: last_topic, type: string, nullable: true}
- {name: tickets_7d, type: integer}
- {name: cost_7d, type: float}
"""


def load(folder, *changes, view=VIEW):
    item = view.replace("\n", "\n  ").rstrip()
    return load_project(
        write_project(
            folder, changed(("target:", f"{FEATURES}views:\n- {item}\ntarget:"), *changes)
        )
    )


def test_a_view_resolves_to_typed_columns_and_microseconds(tmp_path):
    project = load(tmp_path)

    (spec,) = project.view_specs

    assert spec.keys == (Key(name="plan", column="plan_id"),)
    assert spec.types == {
        "plan_id": "string",
        "opened_at": "timestamp",
        "test": "boolean",
        "topic": "string",
        "cost": "float",
        "state": "string",
    }
    assert spec.features == {"last_topic": "string", "tickets_7d": "integer", "cost_7d": "float"}
    assert spec.aggregates[1].over == 7 * DAY
    assert spec.aggregates[1].where == (
        Condition(column="cost", operator="above", values=(0,)),
        Condition(column="state", operator="in", values=("done", "open")),
    )
    assert project.sources[-1].path == "raw/tickets.csv"


def test_an_id_that_is_compared_with_a_number_is_not_rounded_to_a_float(tmp_path):
    project = load(tmp_path, ("{test: false}", "{ticket: {above: 0}}\n  id: ticket"))

    assert project.view_specs[0].types["ticket"] == "integer"


def test_a_pipeline_parameter_keeps_the_digest_although_it_reorders_keys_and_makes_floats(tmp_path):
    project = load(
        tmp_path,
        ("{plan: plan_id}", "{plan: plan_id, age: age}"),
        ("{test: false}", "{test: false, level: [3, 10], note: null}"),
    )

    passed = json.loads(json.dumps(as_parameter(project), sort_keys=True), parse_int=float)

    assert Project.model_validate(passed).view_specs[0].digest == project.view_specs[0].digest


def test_only_settings_that_affect_values_change_the_digest(tmp_path):
    def digest(*changes):
        return load(tmp_path, *changes).view_specs[0].digest

    assert digest(("name: support", "name: support\n  owner: a\n  max_lag: 2h")) == digest()
    assert digest(("[open, done]", "[done, open]")) == digest()
    assert digest(("above: 0", "at_least: 0")) != digest()


def test_a_project_without_views_keeps_its_parameters(tmp_path):
    parameter = as_parameter(load_project(write_project(tmp_path)))

    assert "views" not in parameter
    assert parameter["joins"][0]["on"] == ["plan"]


def test_the_credentials_of_a_view_are_among_the_variables_of_the_project(tmp_path):
    database = "{path: 'postgresql://me:$DESK_PASSWORD@db/desk', query: tickets}"

    assert load(tmp_path, ("{path: raw/tickets.csv}", database)).variables == ("DESK_PASSWORD",)


OWN_TABLE = ("raw/tickets.csv", "./raw/customers.csv"), ("sum: cost", "sum: months")
KNOWN = "time: opened_at\n  known_at: closed_at"
LAG = "time: signed_up\n  known_at: signed_up\n  delay: 7d\n  inclusive: true"


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ([("latest:", "latets:")], ("UnknownField", "latets", "'latest'")),
        ([("sum: cost", "summ: cost")], ("UnknownField", "aggregates[1].summ", "'sum'")),
        ([("above: 0", "abov: 0")], ("UnknownField", "aggregates[1].where.cost.abov", "'above'")),
        ([("sum: cost", "sum: cost, max: cost")], ("ConflictingFields", "aggregates[1]")),
        ([("sum: cost", "sum: '*'")], ("InvalidValue", "aggregates[1]", "count")),
        ([('"*", over: 7d', '"*", over: 0d')], ("OutOfRange", "aggregates[0].over")),
        ([("{plan: plan_id}", "plan")], ("InvalidType", "key")),
        ([("{plan: plan_id}", "[plan_id]")], ("UnknownColumn", "key", "'plan_id'", "'plan'")),
        ([("{plan: plan_id}", "[plan_price]")], ("ColumnTypeMismatch", "key", "float")),
        ([("{plan: plan_id}", "[months]")], ("ViewLeaksTarget", "key", "'months'")),
        (
            [("name: cost_7d, sum", "name: cost_1w, sum")],
            ("UnusedJoinColumn", "aggregates[1].name", "type: float", "'cost_7d'"),
        ),
        (
            [("cost_7d, type: float", "cost_7d, type: integer")],
            ("ColumnTypeMismatch", "aggregates[1].name", "float"),
        ),
        (
            [("name: cost_7d, sum", "name: plan_price, sum")],
            ("JoinColumnConflict", "aggregates[1].name", "'plan_price'"),
        ),
        ([("topic: last_topic", "topic: plan")], ("JoinColumnConflict", "rename.topic", "rename")),
        ([("topic: last_topic", "topik: x")], ("UnknownJoinColumn", "rename.topik", "latest")),
        ([("sum: cost", "sum: topic")], ("ColumnTypeMismatch", "aggregates[1].sum", "'topic'")),
        ([("{test: false}", "{topic: 7}")], ("ColumnTypeMismatch", "where.topic", "quotes")),
        ([("{test: false}", "{Cost: 7}")], ("DuplicateColumn", "source")),
        ([("{test: false}", "{n: 9007199254740993}")], ("OutOfRange", "where.n.in[0]", "quotes")),
        ([("\n  time: opened_at", "")], ("MissingTimeColumn", "aggregates[0].over", "`time`")),
        ([("time: signed_up\n", "")], ("MissingTimeColumn", "time", "`time`")),
        ([("time: opened_at", "time: topic")], ("ColumnTypeMismatch", "source", "'topic'")),
        ([("latest:", "tile: 8d\n  latest:")], ("OutOfRange", "tile")),
        (OWN_TABLE, ("ViewLeaksTarget", "source", "'months'", "known_at")),
        (
            [*OWN_TABLE, ("time: opened_at", f"{KNOWN}\n  inclusive: true")],
            ("ViewLeaksTarget", "inclusive", "'months'"),
        ),
        (
            [*OWN_TABLE, ("time: opened_at", LAG.replace("7d", "0s"))],
            ("ViewLeaksTarget", "inclusive", "'months'", "delay"),
        ),
        (
            [*OWN_TABLE, ("time: opened_at", LAG.replace("signed_up", "closed_at"))],
            ("ViewLeaksTarget", "inclusive", "'months'", "`time`"),
        ),
    ],
)
def test_a_mistake_in_a_view_is_reported_at_its_key(tmp_path, changes, problem):
    code, field, *names = problem

    with pytest.raises(ProjectError) as error:
        load(tmp_path, *changes)

    assert_problem(error.value, code, f"views[0].{field}", *names)


def test_names_that_sql_would_confuse_are_rejected(tmp_path):
    with pytest.raises(ProjectError) as error:
        load(tmp_path, ("topic: last_topic", "topic: Plan"), ("name: last_topic", "name: Plan"))

    assert_problem(error.value, "DuplicateColumn", "views[0]", "'Plan'", "'plan'")


def test_a_view_may_read_earlier_targets_once_they_are_known(tmp_path):
    project = load(tmp_path, *OWN_TABLE, ("time: opened_at", KNOWN))

    assert project.view_specs[0].known_at == "closed_at"


def test_a_view_may_read_the_target_of_exactly_a_week_ago(tmp_path):
    (spec,) = load(tmp_path, *OWN_TABLE, ("time: opened_at", LAG)).view_specs

    assert (spec.delay, spec.inclusive) == (7 * DAY, True)


def share(folder, text=VIEW):
    (folder / "views").mkdir()
    (folder / "views/support.yaml").write_text(text)
    (folder / "project").mkdir()
    return folder / "project"


def test_a_shared_view_is_inlined_with_its_source_relative_to_its_file(tmp_path):
    project = load(share(tmp_path), view="{use: ../views/support.yaml, key: {plan: tariff}}")

    (view,) = Project.model_validate(as_parameter(project)).views

    assert view.source.path == "../views/raw/tickets.csv"
    assert (view.use, view.name, view.keys) == (None, "support", {"plan": "tariff"})


@pytest.mark.parametrize(
    ("text", "file", "problem"),
    [
        (VIEW.replace("latest", "latets"), "support", ("UnknownField", "support.yaml:6:1")),
        (VIEW + "time: again\n", "support", ("DuplicateKey", "support.yaml:11:1")),
        (VIEW, "suport", ("FileNotFound", "suport.yaml")),
        ("- a list", "support", ("NotAMapping", "support.yaml")),
        ("use: support.yaml", "support", ("UnknownField", "support.yaml")),
    ],
    ids=["typo", "repeated", "missing", "list", "nested"],
)
def test_a_mistake_in_a_shared_view_names_its_file(tmp_path, text, file, problem):
    with pytest.raises(ProjectError) as error:
        load(share(tmp_path, text), view=f"use: ../views/{file}.yaml")

    assert len(error.value.problems) == 1
    assert_problem(error.value, problem[0], "views[0].use", problem[1])

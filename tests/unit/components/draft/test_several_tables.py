"""`sluice init` links several tables, and the drafted project reads them."""

import math
from datetime import datetime, timedelta
from random import Random

import pandas as pd
import pyarrow as pa
import pytest
from sluice_base.text import names_option
from sluice_components.draft.infer import infer_project
from sluice_components.errors import ContractError, JoinError, SourceError
from sluice_components.ingest.stage import build_table
from sluice_components.ingest.views.history import compute_features
from sluice_components.project.load import load_project
from sluice_components.project.source import Source
from sluice_components.project.views import ViewJoin

START = datetime(2024, 1, 1)  # noqa: DTZ001 - tables have naive times


def make_tables():
    dice = Random(3)

    def draw_time():
        return START + timedelta(minutes=dice.randrange(300_000))

    customers = [
        {"id": n, "age": dice.randint(18, 80), "region_id": dice.randrange(5), "amount": n % 7}
        for n in range(100)
    ]
    orders = [
        {
            "id": n,
            "CustomerID": dice.randrange(110),
            "ordered_at": draw_time(),
            "amount": dice.randint(5, 200),
            "returned": dice.choice(["yes", "no"]),
        }
        for n in range(400)
    ]
    payments = [
        {
            "payment_id": n,
            "arrived_at": (paid := draw_time()) + timedelta(hours=dice.randrange(48)),
            "paid_at": paid,
            "customer": dice.randrange(100),
            "amount": dice.randint(1, 90) + 0.5,
            "status": dice.choice(["paid", "paid", "it's: failed"]),
            "returned": dice.choice(["yes", "no"]),
        }
        for n in range(2000)
    ]
    return {
        "orders": orders,
        "customers": customers,
        "payments": payments + payments[:20],
        "regions": [{"id": n, "density": 10.5 * n} for n in range(5)],
        "items": [{"order_id": n // 2, "price": dice.random()} for n in range(700)],
        "shipping": [{"order_id": n, "weight": dice.random()} for n in range(400)],
        "recipes": [{"id": n, "minutes": dice.random()} for n in range(50)],
    }


TABLES = {name: pd.DataFrame(rows) for name, rows in make_tables().items()}


def draft(folder, tables, target="returned", known=()):
    for name, table in tables.items():
        table.to_csv(folder / f"shop_{name}.csv", index=False)
    main, *others = (Source(path=f"shop_{name}.csv") for name in tables)
    found = infer_project("shop", main, folder, target, others=others, known=known)
    (folder / "sluice.yaml").write_text(found.text)
    return load_project(folder / "sluice.yaml"), found.findings


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    folder = tmp_path_factory.mktemp("shop")
    known = "customers", "payments.status", "regions", "items", "shipping"
    return *draft(folder, TABLES, known=known), folder


@pytest.mark.slow
def test_keys_are_found_under_other_names_and_through_other_tables(shop):
    project, _, _ = shop
    assert {view.name: view.keys for view in project.views} == {
        "customers": {"CustomerID": "id"},
        "payments": {"CustomerID": "customer"},
        "items": {"id": "order_id"},
        "regions": {"region_id": "id"},
    }
    assert [(join.keys, join.names) for join in project.joins] == [
        ({"CustomerID": "id"}, ("region_id",)),
        ({"id": "order_id"}, ("weight",)),
    ]
    assert {"amount", "customers_amount", "age", "density"} <= {*project.features.numeric}
    assert not {"id", "CustomerID", "region_id"} & {*project.features.names}


@pytest.mark.slow
def test_events_count_once_and_only_after_they_arrived(shop):
    project, _, folder = shop
    view, spec = project.views[1], project.view_specs[1]
    assert (view.time, view.known_at, view.id) == ("paid_at", "arrived_at", "payment_id")
    orders, payments = TABLES["orders"], TABLES["payments"].drop_duplicates()
    found = compute_features([view.source], [spec], pa.table(orders), "ordered_at", folder)
    failed = next(one for one in view.aggregates if one.where)
    pairs = orders.merge(payments, left_on="CustomerID", right_on="customer")
    seen = pairs[(pairs.arrived_at < pairs.ordered_at) & (pairs.status != "paid")]
    counts = seen[seen.paid_at >= seen.ordered_at - failed.over].groupby("id").size()
    assert found[failed.name].to_pylist() == counts.reindex(orders.id, fill_value=0).tolist()


@pytest.mark.slow
def test_earlier_outcomes_are_not_proposed(shop):
    assert not [name for name in shop[0].features.names if "returned" in name]


def test_findings_name_the_tables_that_are_unused_or_not_in_the_store(shop):
    _, findings, _ = shop
    assert [line for line in findings if line.startswith("shop_recipes.csv: no column")]
    assert [line for line in findings if line.startswith("shop_items.csv") and "next fill" in line]


def test_the_target_can_be_in_another_table(tmp_path):
    orders = TABLES["orders"]
    tables = {"values": orders.drop(columns="returned"), "labels": orders[["id", "returned"]]}
    project, _ = draft(tmp_path, tables)
    assert ([join.names for join in project.joins], project.views) == ([("returned",)], ())


def test_a_copy_of_the_target_in_another_table_is_left_out(tmp_path):
    orders = TABLES["orders"]
    refunds = TABLES["shipping"].assign(refund=orders.returned.map({"yes": 1.5, "no": 0.0}))
    project, findings = draft(tmp_path, {"orders": orders, "refunds": refunds}, known=["refunds"])
    assert project.joins[0].names == ("weight",)
    assert [line for line in findings if line.startswith("refund:") and "leakage" in line]


@pytest.mark.parametrize(
    ("other", "code"),
    [
        (TABLES["orders"].tail(50), "SameColumns"),
        (TABLES["recipes"], "NoJoinKey"),
        (TABLES["payments"].assign(customer=lambda rows: rows.customer + 500), "NoJoinKey"),
    ],
)
def test_a_table_that_adds_no_columns_is_refused(tmp_path, other, code):
    with pytest.raises(JoinError, match=r"shop_other\.csv") as raised:
        draft(tmp_path, {"orders": TABLES["orders"], "other": other})
    assert raised.value.code == code


ORDERS = TABLES["orders"].head(100)
PAYMENTS = TABLES["payments"][["customer", "paid_at", "amount"]].head(300)


def change_first(name, value):
    return PAYMENTS.assign(**{name: [value, *PAYMENTS[name][1:]]})


def draft_payments(folder, payments, orders=ORDERS):
    """Return the training table of the drafted project, its view, and the findings about that."""
    project, findings = draft(folder, {"orders": orders, "payments": payments})
    views = ViewJoin(views=project.views, time=project.time)
    table = build_table(project.source, (), project.columns, base=folder, views=views)
    return table, project.views[0], [line for line in findings if "shop_payments.csv" in line]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "value", "finding"),
    [
        ("paid_at", None, "ignores 1 row without paid_at"),
        ("paid_at", "soon", "'soon' in paid_at cannot be read (1 row)"),
        ("customer", "guest", "'guest' in customer cannot be read (1 row)"),
        ("amount", math.inf, "'inf' in amount cannot be read (1 row)"),
    ],
)
def test_one_bad_cell_is_reported_and_the_events_keep_their_time(tmp_path, name, value, finding):
    _, view, findings = draft_payments(tmp_path, change_first(name, value))
    assert view.time == "paid_at"
    assert [finding in line for line in findings] == [False, True]


def test_a_bad_cell_is_not_listed_as_missing_if_it_is_also_a_category(tmp_path):
    payments = change_first("customer", "guest").assign(role=["guest", "member"] * 150)
    with pytest.raises(ContractError, match=r"shop_payments\.csv.*'guest'"):
        draft_payments(tmp_path, payments)


@pytest.mark.slow
def test_keys_with_leading_zeros_match_integers(tmp_path):
    padded = PAYMENTS.assign(customer=PAYMENTS.customer.map("{:04d}".format))
    plain, *_ = draft_payments(tmp_path, PAYMENTS)
    assert draft_payments(tmp_path, padded)[0].equals(plain)


@pytest.mark.slow
def test_names_that_differ_only_in_case_give_a_valid_project(tmp_path):
    payments = PAYMENTS.assign(Amount=["x", "X", "y", "y", "y"] * 60)
    payments["status"] = payments["Amount"]
    _, view, findings = draft_payments(tmp_path, payments)
    assert "payments_amount" in view.names
    assert "Amount is left out" in findings[1]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("times", "finding"),
    [
        (PAYMENTS.paid_at.dt.date, "paid_at has a precision of only 1d"),
        (PAYMENTS.paid_at.dt.tz_localize("UTC"), "paid_at has an absolute time, unlike ordered_at"),
        (PAYMENTS.paid_at + timedelta(days=366), "paid_at is from 2025-01-"),
    ],
)
def test_times_that_do_not_fit_the_main_table_are_reported(tmp_path, times, finding):
    _, findings = draft(tmp_path, {"orders": ORDERS, "payments": PAYMENTS.assign(paid_at=times)})
    assert [line for line in findings if line.startswith(f"shop_payments.csv: {finding}")]


@pytest.mark.slow
def test_a_few_duplicate_keys_are_reported(tmp_path):
    customers = TABLES["customers"].iloc[[0, *range(100)]]
    _, findings = draft(tmp_path, {"orders": ORDERS, "customers": customers})
    assert [line for line in findings if "values of id occur more than once" in line]


@pytest.mark.slow
def test_only_fixed_attributes_of_a_table_without_history_are_used(tmp_path):
    project, findings = draft(
        tmp_path, {name: TABLES[name] for name in ("orders", "customers", "items")}
    )

    assert [view.latest for view in project.views] == [("age", "region_id")]
    assert [
        line.partition("--assume-known ")[2].split()[0] for line in findings if "left out" in line
    ] == ["customers", "items"]
    assert all(names_option(line) for line in findings if " --" in line)


def test_a_misspelt_name_is_not_assumed_to_be_known(tmp_path):
    with pytest.raises(SourceError, match="did you mean 'payments'"):
        draft(tmp_path, {"orders": ORDERS, "payments": PAYMENTS}, known=["payment"])


def test_children_that_are_written_with_their_row_are_left_out(tmp_path):
    items = TABLES["items"].head(200)
    items = items.assign(added_at=items.order_id.map(ORDERS.ordered_at) - timedelta(minutes=2))

    project, findings = draft(tmp_path, {"orders": ORDERS, "items": items})

    assert not project.views
    assert [line for line in findings if "too new to be in the online store" in line]


@pytest.mark.slow
def test_ids_and_raw_times_are_not_summarized(tmp_path):
    numbers = PAYMENTS.index * 7919
    payments = PAYMENTS.assign(account_to=numbers, konto=numbers + 10**7, t=numbers + 1_600_000_000)

    _, view, _ = draft_payments(tmp_path, payments)

    assert {*view.latest, *(one.column for one in view.aggregates)} == {"amount", None}


@pytest.mark.slow
def test_a_table_is_not_linked_by_an_attribute_that_it_merely_shares(tmp_path):
    people = pd.DataFrame({"person_id": range(200), "region_id": [0, 1, 2, 3, 4] * 40})
    members = people[["person_id"]].assign(customer_id=people.index // 2)
    tables = {
        "orders": ORDERS,
        "customers": TABLES["customers"],
        "members": members,
        "people": people,
    }

    _, findings = draft(tmp_path, tables)

    assert [line for line in findings if "linked through shop_members.csv" in line]

"""A package of the loan model whose `amount` comes from a feature view."""

from pathlib import Path

from sluice_features.definition import Aggregate, Function, Key, ViewSpec
from sluice_package.atomic_write import write_atomically
from sluice_package.contract import Contract
from sluice_package.schema import Column
from sluice_package.views import PackagedView, PackagedViews

from support.models.packages import LOAN_CONTRACT, loan_model, seal_loans, write_model

HOUR = 3_600_000_000
DEBTS = ViewSpec(
    name="debts",
    source='{"path":"debts.csv"}',
    types={"customer_id": "integer", "at": "timestamp", "owed": "float"},
    keys=(Key(name="customer", column="customer_id"),),
    time="at",
    aggregates=(Aggregate(name="amount", function=Function.MAX, column="owed", over=24 * HOUR),),
)
DEBT_EVENTS = """\
customer_id,at,owed
1,2024-01-01T00:00:00,9000
1,2024-01-03T00:00:00,100
2,2024-01-03T00:00:00,-5
"""


def change_window(hours: int) -> ViewSpec:
    """Return the view with another window for the same feature."""
    fields = DEBTS.model_dump()
    fields["aggregates"][0]["over"] = hours * HOUR
    return ViewSpec.model_validate(fields)


def debt_package(
    folder: Path, contract: Contract = LOAN_CONTRACT, spec: ViewSpec = DEBTS, limit: str = "max_lag"
) -> str:
    """Seal the package and return its digest. Its view has a `limit` of two hours."""
    view = PackagedView(
        name=spec.name,
        digest=spec.digest,
        spec=spec.model_dump(mode="json"),
        source={"path": "debts.csv"},
        features=("amount",),
        **{limit: 2 * HOUR},
    )
    views = PackagedViews(
        views=(view,),
        keys=(Column(name="customer", type="integer", nullable=True),),
        time=Column(name="asked_at", type="timestamp"),
    )
    write_model(folder, loan_model())
    write_atomically(folder / "sluice/views.json", views.model_dump_json().encode())
    return seal_loans(folder, contract)

"""Compares an imported model with the champion on the labelled rows of its sample.

Either model may have been trained on those rows, so the result never prevents registration.
"""

from sluice_package.objective import (
    read_objective,
)
from sluice_package.package import ModelPackage
from sluice_package.schema import Column, ColumnType
from sluice_package.thread_warnings import ignore_warnings

from sluice_components.errors import DataError
from sluice_components.evaluate.champion import Challenger, compare_import, skip_comparison
from sluice_components.evaluation_report import Comparison
from sluice_components.holdout_predictions import class_texts
from sluice_components.imported.stage import Imported


def compare_on_sample(made: Imported, package: ModelPackage, champion: ModelPackage) -> Comparison:
    """Compare the models. `package` is the imported one, in its final location."""
    contract = package.contract
    if bool(contract.classes) != bool(champion.contract.classes):
        return skip_comparison("one model predicts classes, and the other numbers")
    is_labelled = made.rows[contract.target].notna()
    truth = made.rows[contract.target][is_labelled].to_numpy()
    columns, weight = list(champion.contract.input.columns), read_objective(champion).weight
    if weight and all(one.name != weight for one in columns):
        columns.append(Column(name=weight, type=ColumnType.FLOAT))
    try:
        challenger = Challenger(
            model=made.model,
            frame=made.sample.read_other_inputs(columns)[is_labelled],
            inputs=made.rows[is_labelled].drop(columns=contract.target),
            truth=class_texts(truth) if contract.classes else truth,
            objective=read_objective(package),
            units=made.units.at(is_labelled.to_numpy()),
        )
        with ignore_warnings():
            return compare_import(challenger, champion)
    except DataError as error:
        return skip_comparison(f"the sample does not fit the champion: {error.without_data}")
    except Exception as error:  # noqa: BLE001 - each library has its own, which may quote values
        return skip_comparison(f"predicting the sample raised {type(error).__name__}")


def list_warnings(found: Comparison) -> list[str]:
    """Return a warning for each loss, or for a comparison that was not possible."""
    losses = [f"compared with the champion, {one.reason}" for one in found.losses]
    return losses if found.passed else [f"champion: {found.describe()}", *losses]

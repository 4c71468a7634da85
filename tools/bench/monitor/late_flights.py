"""A year of flights, with the predictions of a model trained on January and February."""

from dataclasses import dataclass

import numpy as np
import pandas as pd
from sklearn.ensemble import HistGradientBoostingClassifier
from sluice_package.shares import Floats
from tables import SCHEDULE, read_flights


@dataclass(frozen=True, slots=True, kw_only=True)
class Answered:
    """Rows in time order, starting with the hold-out set."""

    stated: Floats
    truth: np.ndarray
    is_holdout: np.ndarray
    times: Floats | None = None


def answer_flights(seed: int) -> Answered:
    """Score the flights. March is the hold-out set, and the next nine months are monitored."""
    flights = read_flights()
    inputs = flights[SCHEDULE].astype(dict.fromkeys(("carrier", "origin", "dest"), "category"))
    is_learned = flights["time"] < "2013-03-01"
    model = HistGradientBoostingClassifier(max_iter=50, random_state=seed)
    model.fit(inputs[is_learned], flights["target"][is_learned])
    later = flights[~is_learned & (flights["time"] < "2014-01-01")]
    return Answered(
        stated=model.predict_proba(inputs.loc[later.index])[:, 1],
        truth=later["target"].to_numpy(),
        is_holdout=(later["time"] < "2013-04-01").to_numpy(),
        times=np.asarray((later["time"] - pd.Timestamp("1970-01-01")).dt.total_seconds()),
    )

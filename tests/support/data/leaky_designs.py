"""Common table designs in which an order's outcome becomes visible only after the order.

The outcome is a coin toss. With a signal, it depends on the order's amount and on the number of
complaints that its customer made two days before.
"""

from pathlib import Path

import numpy as np
import pandas as pd
from sklearn.metrics import roc_auc_score
from sluice_components.model_inputs import select_inputs
from sluice_components.project.source import Source

from support.data.entry_points import draft_from
from support.models.stages import fit_model

DAY, HOUR, START = pd.Timedelta(days=1), pd.Timedelta(hours=1), pd.Timestamp("2025-01-01")


class Shop:
    """Each public method returns the tables of one design. The first is the main table."""

    def __init__(self, rows: int, seed: int, *, signal: bool) -> None:
        self._dice = dice = np.random.default_rng(seed)
        amount, is_angry = dice.uniform(5, 200, rows).round(2), dice.random(rows) < 0.4
        chance = 0.02 + 0.45 * (amount > 120) + 0.45 * is_angry if signal else 0.35
        self._orders = pd.DataFrame(
            {
                "order_id": np.arange(rows) + 10_000,
                "customer_id": dice.integers(1, rows // 2, rows),
                "ordered_at": START
                + pd.to_timedelta(np.sort(dice.integers(0, 300 * 86_400, rows)), "s"),
                "amount": amount,
                "returned": (dice.random(rows) < chance).astype(int),
            }
        )
        self._angry = self._orders[is_angry]
        # The trace is noisy, because an exact copy of the target is easy to find.
        self._has_trace = (self._orders.returned == 1) ^ (dice.random(rows) < 0.1)
        self._traced = self._orders[self._has_trace]

    def _events(self, after=5 * DAY):
        """Return the complaints before some orders, and those that follow a return."""
        times = pd.concat([self._angry.ordered_at - 2 * DAY, self._traced.ordered_at + after])
        keys = pd.concat([self._angry.customer_id, self._traced.customer_id])
        return pd.DataFrame(
            {
                "customer_id": keys.to_numpy(),
                "at": times.to_numpy(),
                "minutes": self._dice.integers(1, 60, len(keys)),
            }
        )

    def _customers(self):
        keys = pd.Series(np.unique(self._orders.customer_id))
        returns = self._traced.groupby("customer_id").ordered_at
        created = START - pd.to_timedelta(self._dice.integers(1, 10**7, len(keys)), "s")
        return pd.DataFrame(
            {
                "customer_id": keys,
                "age": self._dice.integers(18, 80, len(keys)),
                "tickets_created": keys.map(returns.size()).fillna(0),
                "created_at": created,
                "updated_at": keys.map(returns.max() + 5 * DAY).fillna(pd.Series(created)),
            }
        )

    def _payments(self):
        created = self._orders.ordered_at - DAY
        return pd.DataFrame(
            {
                "payment_id": self._orders.order_id + 10**6,
                "customer_id": self._orders.customer_id,
                "created_at": created,
                "updated_at": created + self._has_trace * 6 * DAY,
                "status": np.where(self._has_trace, "refunded", "paid"),
                "fee": self._has_trace * 2.5,
            }
        )

    def _with(self, **tables):
        return {"orders": self._orders, **tables}

    def _unix(self, unit, name):
        events = self._events()
        events[name] = events.pop("at").dt.as_unit(unit).astype("int64")
        return self._with(calls=events)

    def unix_seconds(self):
        return self._unix("s", "timestamp")

    def unix_milliseconds_with_any_name(self):
        return self._unix("ms", "zeitpunkt")

    def unix_nanoseconds_in_both_tables(self):
        times = self._orders.ordered_at.dt.as_unit("ns").astype("int64")
        return self._unix("ns", "ts") | {"orders": self._orders.assign(ordered_at=times)}

    def dates_as_integers(self):
        events = self._events()
        events["date"] = events.pop("at").dt.strftime("%Y%m%d").astype(int)
        return self._with(calls=events)

    def dates_without_a_clock(self):
        events = self._events(HOUR)
        return self._with(calls=events.assign(at=events["at"].dt.date))

    def monthly_totals(self):
        events = self._events(HOUR)
        month = events["at"].dt.to_period("M").dt.start_time.rename("period")
        return self._with(usage=events.groupby(["customer_id", month]).minutes.sum().reset_index())

    def local_rows_and_utc_events(self):
        events = self._events(HOUR)
        return self._with(calls=events.assign(at=(events["at"] - 9 * HOUR).dt.tz_localize("UTC")))

    def backdated_events(self):
        events = self._events(-HOUR)
        return self._with(calls=events.assign(loaded_at=self._events()["at"]))

    def events_with_an_end(self):
        events = self._events(-HOUR).rename(columns={"at": "started_at"})
        return self._with(calls=events.assign(ended_at=self._events()["at"] + HOUR))

    def events_that_are_reported_later(self):
        return self._with(claims=self._events(-HOUR).assign(submitted=self._events()["at"]))

    def days_that_start_at_local_midnight(self):
        events = self._events(HOUR)
        return self._with(
            calls=events.assign(at=(events["at"] + 9 * HOUR).dt.floor("D") - 9 * HOUR)
        )

    def rows_with_their_end_first(self):
        end = (self._orders.ordered_at + 7 * DAY).rename("discharged")
        return {"orders": pd.concat([end, self._orders], axis=1), "calls": self._events()}

    def one_cutoff_for_all_rows(self):
        cutoff = START + 400 * DAY
        earlier = self._angry[["customer_id", "ordered_at"]]
        later = self._traced[["customer_id"]].assign(ordered_at=cutoff + DAY)
        rows = self._orders.drop(columns="ordered_at").assign(scored_at=cutoff)
        return {"orders": rows, "calls": pd.concat([earlier, later])}

    def events_without_a_time(self):
        return self._with(calls=self._events().drop(columns="at"))

    def rows_without_a_time(self):
        return {"orders": self._orders.drop(columns="ordered_at"), "calls": self._events()}

    def snapshot_without_a_time(self):
        return self._with(customers=self._customers().drop(columns=["created_at", "updated_at"]))

    def snapshot_with_a_creation_time(self):
        return self._with(customers=self._customers().drop(columns="updated_at"))

    def snapshot_with_an_update_time(self):
        return self._with(customers=self._customers().drop(columns="created_at"))

    def snapshot_with_deleted_rows(self):
        return self._with(
            customers=self._customers().query("tickets_created == 0")[["customer_id", "age"]]
        )

    def events_updated_in_place(self):
        return self._with(payments=self._payments())

    def events_with_only_an_update_time(self):
        return self._with(payments=self._payments().drop(columns="created_at"))

    def events_with_an_overwritten_status(self):
        return self._with(payments=self._payments().drop(columns=["updated_at", "fee"]))

    def versions_with_a_current_flag(self):
        first = self._customers()[["customer_id", "created_at"]].rename(
            columns={"created_at": "at"}
        )
        rows = (
            pd.concat([first, self._events()])
            .sort_values("at")
            .rename(columns={"at": "valid_from"})
        )
        rows["valid_to"] = rows.groupby("customer_id").valid_from.shift(-1)
        return self._with(profiles=rows.assign(is_current=rows.valid_to.isna()))

    def child_rows(self):
        keys = self._orders.order_id.repeat(1 + self._has_trace)
        return self._with(
            parcels=pd.DataFrame({"order_id": keys, "weight": self._dice.random(len(keys))})
        )

    def one_later_row_per_order(self):
        scans = self._dice.poisson(3 + 4 * self._has_trace)
        return self._with(shipping=self._orders[["order_id"]].assign(scans=scans))

    def rows_updated_in_place(self):
        updated = self._orders.ordered_at + self._has_trace * 5 * DAY
        rows = self._orders.assign(
            status=np.where(self._has_trace, "closed", "sent"),
            credit=self._has_trace * self._orders.amount,
        )
        return {
            "orders": pd.concat([updated.rename("updated_at"), rows], axis=1),
            "calls": self._events(DAY),
        }

    def rows_with_a_later_unix_time(self):
        later = (self._orders.ordered_at + 5 * DAY).dt.as_unit("s").astype("int64")
        return {"orders": self._orders.assign(contacted=later * self._has_trace)}

    def versions_of_each_row(self):
        rows = self._orders.drop(columns=["customer_id", "ordered_at"]).head(len(self._orders) // 3)
        rows = rows.assign(**{name: self._dice.random(len(rows)) for name in ("size", "discount")})
        rows = rows.loc[rows.index.repeat(5)]
        return {
            "orders": rows.assign(seen_at=START + self._dice.integers(0, 7000, len(rows)) * HOUR)
        }


DESIGNS = [name for name in vars(Shop) if not name.startswith("_")]


def measure_draft(folder: Path, tables: dict[str, pd.DataFrame]) -> tuple[float, float]:
    """Return the unedited draft's ROC AUC on its hold-out, and the standard error of a coin's."""
    for name, table in tables.items():
        table.to_csv(folder / f"{name}.csv", index=False)
    main, *others = (Source(path=f"{name}.csv") for name in tables)
    project = draft_from(folder, main, "returned", others=others)
    fit_model(project, folder)
    model, holdout = pd.read_pickle(folder / "model"), pd.read_parquet(folder / "holdout")
    scores = model.predict_proba(select_inputs(holdout, project.features.names))[:, 1]
    counts = holdout.drop_duplicates(["amount", "returned"]).returned.value_counts()
    return roc_auc_score(holdout.returned, scores), ((counts.sum() + 1) / 12 / counts.prod()) ** 0.5

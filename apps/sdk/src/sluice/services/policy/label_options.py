"""The options of a new rollout policy that declare how labels arrive."""

import math
from contextlib import suppress
from datetime import timedelta
from typing import Any

from sluice_base.text import Text
from sluice_core.api.gate import Labels
from sluice_core.api.scalars import LONGEST
from sluice_core.errors import SpecError
from sluice_package.package import ModelPackage

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages.durations import parse_option
from sluice.services.messages.errors import KNOWN_ERRORS
from sluice.services.messages.notices import warn
from sluice.services.messages.text import format_count


def parse_policy_options(
    label_maturity: object = None,
    label_default: object = None,
    *,
    labels: bool = True,
    batch: bool = False,
) -> dict[str, Any]:
    """Return the arguments of the functions that draft a policy, for a front end's options."""
    arrival = parse_label_options(label_maturity, label_default, has_labels=labels)
    return {"has_labels": labels, "labels": arrival, "is_batch": batch}


def parse_label_options(maturity: object, default: object, *, has_labels: bool) -> Labels | None:
    """Return the `labels` of the quality gate, or None if neither option is given.

    Raises:
        SpecError: A value is invalid, or the options contradict each other.
    """
    if maturity is None and default is None:
        return None
    if not has_labels:
        raise SpecError(
            Text("a policy without labels does not use {--label-maturity} or {--label-default}"),
            hint="omit them",
            code="ConflictingArguments",
        )
    if maturity is None:
        raise SpecError(
            Text(
                "{--label-default} requires {--label-maturity}, the time within which labels arrive"
            ),
            hint="add a value such as 60d",
            code="MissingArgument",
        )
    labels = Labels(maturity=_parse_maturity(maturity))
    return labels if default is None else labels.model_copy(update={"default": str(default)})


def _parse_maturity(given: object) -> timedelta:
    with suppress(ValueError):
        maturity = parse_option(given)
        if timedelta(seconds=1) <= maturity <= LONGEST:
            return maturity
    raise SpecError(
        Text("{--label-maturity} must be a duration from 1s to 365d, not {!r}", given),
        hint="use a value such as 12h or 60d",
        code="InvalidDuration",
    )


def resolve_default(labels: Labels | None, package: ModelPackage) -> Labels | None:
    """Return the declaration with its default label spelled like the model's class.

    Raises:
        SpecError: The default is not a possible label of the model.
    """
    if labels is None or labels.default is None or labels.default in package.contract.classes:
        return labels
    classes, number = package.contract.classes, _parse_number(labels.default)
    if not classes and math.isfinite(number):
        return labels
    for name in classes:
        if _is_same_label(name, labels.default):
            return labels.model_copy(update={"default": name})
    raise SpecError(
        Text("{--label-default} is {!r}, which the model cannot predict", labels.default),
        hint=f"use {' or '.join(map(repr, classes)) or 'a number'}",
        code="InvalidDefaultLabel",
    )


def is_same_declaration(one: Labels, other: Labels) -> bool:
    """Return whether the maturities are equal, and the defaults differ in spelling at most."""
    return one.maturity == other.maturity and _is_same_label(one.default or "", other.default or "")


def _is_same_label(one: str, other: str) -> bool:
    return one.lower() == other.lower() or _parse_number(one) == _parse_number(other)


def _parse_number(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        return math.nan


def warn_about_retention(target: Target, labels: Labels | None) -> None:
    """Warn if the ledger has a fixed retention period that ends before labels are mature."""
    if labels is None or (kept := _read_retention(target)) is None or labels.maturity <= kept:
        return
    from sluice_ledger.retention import compute_needed_days  # noqa: PLC0415 - slow to import

    days = compute_needed_days(labels.maturity)
    remedy = choose_installation(target).format_retention_change(days)
    warn(
        Text(
            "the ledger deletes predictions after {}, before their labels are mature, so the"
            " quality gate cannot reach a verdict; run {}",
            format_count(kept.days, "day"),
            remedy,
        )
    )


def _read_retention(target: Target) -> timedelta | None:
    try:
        return choose_installation(target).read_retention()
    except KNOWN_ERRORS:  # the operator checks the period again
        return None

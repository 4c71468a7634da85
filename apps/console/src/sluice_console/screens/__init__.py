"""The screens of the console. Each module has a `router`."""

from sluice_console.screens import (
    approval,
    audit,
    features,
    history,
    incidents,
    monitor,
    overview,
    review,
    rollout,
)

ROUTERS = tuple(
    screen.router
    for screen in (
        *(overview, rollout, approval, monitor, history, review),
        *(incidents, features, audit),
    )
)

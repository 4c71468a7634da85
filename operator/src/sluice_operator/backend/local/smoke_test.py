"""Builds the smoke test requests that a model must be able to serve. Performs no I/O.

A server that reports ready has loaded a model, but only a response shows that the model works.
"""

from typing import Any

from sluice_package.contract import Contract
from sluice_package.example_requests import MAX_EXAMPLES, build_example_inputs
from sluice_package.profile import Profile


def build_smoke_requests(
    contract: Contract, revision: str, profile: Profile | None = None
) -> tuple[dict[str, Any], ...]:
    """Build single-row V2 inference requests that satisfy the contract.

    Their IDs are the same at every start and differ between revisions, so the ledger stores them
    once and never pairs them.
    """
    return tuple(
        {"id": f"smoke-{revision}-{turn}", "inputs": build_example_inputs(contract, profile, turn)}
        for turn in range(MAX_EXAMPLES)
    )

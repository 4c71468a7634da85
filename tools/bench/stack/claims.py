"""Print and save the results of a stack benchmark."""

import json
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[3]


def print_claims(claims: Iterable[tuple[str, bool]]) -> Iterator[tuple[str, bool]]:
    """Print each claim as soon as its result is known."""
    for claim, holds in claims:
        print(f"{'holds' if holds else 'FAILS'}: {claim}", flush=True)
        yield claim, holds


def write_result(name: str, claims: Mapping[str, bool], **more: Any) -> int:
    """Write build/bench/NAME.json. Return 1 if a claim does not hold."""
    said = [{"claim": claim, "holds": holds} for claim, holds in claims.items()]
    target = ROOT / "build" / "bench" / f"{name}.json"
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_text(json.dumps({**more, "claims": said}, indent=2) + "\n")
    return 0 if all(claims.values()) else 1

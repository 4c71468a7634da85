"""Print the share of each unit's lines and branches that `make coverage` has executed."""

import json
from pathlib import Path

from coverage import Coverage

REPORT = Path("build/coverage/unit.json")


def main() -> None:
    """Print a row for each unit of the workspace. A module that no test imports counts too."""
    coverage = Coverage()
    coverage.load()
    print("| unit | lines | branches |\n| --- | ---: | ---: |")
    for source in sorted([*Path().glob("*/src"), *Path().glob("*/*/src")]):
        if (source.parent / "uv.lock").exists():  # its tests run in another environment
            continue
        coverage.json_report([str(file) for file in source.rglob("*.py")], outfile=str(REPORT))
        totals = json.loads(REPORT.read_text())["totals"]
        lines = totals["covered_lines"] / totals["num_statements"]
        branches = totals["covered_branches"] / totals["num_branches"]
        print(f"| `{source.parent}` | {lines:.0%} | {branches:.0%} |")


if __name__ == "__main__":
    main()

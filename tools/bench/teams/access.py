"""Test what the API server and the ledgers permit when two teams share a cluster.

Installs the examples of docs/operations/teams.md into a real API server, and prints its table.
"""

import argparse
import importlib
import json
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
RESULT = ROOT / "build" / "bench" / "teams-access.json"


def main() -> int:
    """Print the table. Return 1 if an account of one team has any access to the other team."""
    argparse.ArgumentParser(description=__doc__).parse_args()
    sys.path.insert(0, str(ROOT / "tests"))
    control_plane, teams = map(
        importlib.import_module, ("support.kube.control_plane", "support.charts.team_cluster")
    )
    with tempfile.TemporaryDirectory(prefix="sluice-teams-") as folder:
        plane = control_plane.ControlPlane.start(Path(folder))
        try:
            teams.install_teams(plane)
            requests = teams.ask_api_server(plane)
            with teams.team_ledgers(plane) as urls:
                tokens = teams.ask_ledgers(plane, urls)
        finally:
            plane.stop()
    print(teams.format_table("request", requests), teams.format_table("token", tokens), sep="\n\n")
    crossings = teams.find_crossings(requests, tokens)
    print(f"\nallowed in the other team: {'; '.join(crossings) or 'nothing'}")
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    RESULT.write_text(json.dumps({"requests": requests, "tokens": tokens}, indent=1) + "\n")
    return 1 if crossings else 0


if __name__ == "__main__":
    sys.exit(main())

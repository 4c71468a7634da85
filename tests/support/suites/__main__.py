"""`python -m support.suites changed|unchanged` prints the names of those suites."""

import sys

from support.house import ROOT
from support.suites.catalog import find_unchanged, read_suites

unchanged = find_unchanged(ROOT)
changed = [name for name in read_suites(ROOT) if name not in unchanged]
sys.stdout.write(" ".join({"changed": changed, "unchanged": unchanged}[sys.argv[1]]) + "\n")

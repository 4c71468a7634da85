"""Versions of the rollout rules. Each pass records its version.

To change a decision after a release, increase `CURRENT_RULES`. Only versions 1 and 6 need their
behaviour kept, because their records have no results, and so are read by replaying them.
"""

FIRST_RULES = 1
"""The rules of all records without a version. See also `rollout/legacy/before_holds.py`."""
SIXTH_RULES = 6
"""One guard checks every result against the holds, Paired gates count days and groups, and the
rules cover servers behind a URL. No release has written versions 2 to 5."""
PROOF_RULES = 7
"""Doubtful evidence withholds Safe on every path, and proven harm takes a model's traffic away."""
CURRENT_RULES = PROOF_RULES

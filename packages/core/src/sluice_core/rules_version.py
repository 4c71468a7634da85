"""Versions of the rollout rules. Each pass records its version, so that it always replays.

To change a decision, add a version, and keep the earlier behaviour where the two differ.
"""

FIRST_RULES = 1
"""The rules of all records without a version."""
UNIT_RULES = 2
"""Paired gates count days and groups, and a loss in one period is not harm."""
HOLD_RULES = 3
"""One guard checks every result against the holds. See `rollout/legacy/before_holds.py`."""
SERVER_RULES = 4
"""A replaced model behind a URL gets no traffic, a change of `otherPaths` needs no steps,
failures that two servers share cause no rollback, and a loss on immature labels pauses."""
SEASON_RULES = 5
"""A promotion on days that lack a month of the year states that other seasons may differ.
Labels on which stable is worse than chance prove no safety.
A table is Safe if it has enough periods and the candidate gains in each.
Days of a table that have almost no labels do not count towards its minimum.
The time limit of a canary's loss also applies at a step that waits for a user."""
LEFT_OUT_RULES = 6
"""A table is not Safe if it exceeds the margin together with the labels that are left out."""
PROOF_RULES = 7
"""Doubtful evidence withholds Safe on every path, and proven harm takes a model's traffic away."""
CURRENT_RULES = PROOF_RULES

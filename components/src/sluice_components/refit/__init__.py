"""The stage that fits the evaluated model again on all rows."""

"""The read-only endpoint from which other rollout controllers get a verdict."""

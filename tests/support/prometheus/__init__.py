"""Real and in-memory Prometheus, and alerts."""

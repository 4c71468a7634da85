"""Contract suites. Each double and the real system must pass the same cases."""

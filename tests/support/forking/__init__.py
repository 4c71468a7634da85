"""Start Python programs as forks of a process that has already imported their libraries."""

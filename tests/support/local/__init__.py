"""Local mode: processes, engines and traffic."""

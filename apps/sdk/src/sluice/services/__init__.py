"""The application logic that the Python API and the CLI share. These modules are internal."""

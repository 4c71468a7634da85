"""Compares two columns of predictions, without a server, a project or a state directory."""

"""Runs a served model inside MLServer, for Seldon. It needs the extra `mlserver`."""

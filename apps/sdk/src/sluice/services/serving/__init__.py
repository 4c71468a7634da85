"""Sends requests to deployments, and manages their API tokens."""

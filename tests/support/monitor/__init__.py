"""Monitored deployments and labelled traffic."""

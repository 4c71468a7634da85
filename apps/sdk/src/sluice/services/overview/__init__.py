"""Summarizes all deployments, and finds what needs a person."""

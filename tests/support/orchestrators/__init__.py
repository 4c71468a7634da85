"""Airflow and Prefect, each in an environment of its own."""

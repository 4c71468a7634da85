"""The stylesheet, templates and charts that the console and the static reports share."""

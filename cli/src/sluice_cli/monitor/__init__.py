"""`sluice monitor`: what the monitor has found, on the terminal and as a page."""

"""Tables, workbooks and training projects."""

"""The reference: entries that are read from the code's own tables, for docs/reference and `encamp explain`."""

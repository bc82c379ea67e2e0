"""What releases have left: their data, which this version opens, and the names that programs import."""

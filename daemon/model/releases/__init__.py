"""What a version of a job records, and how it is rolled out. Pure."""

"""Compose files. The entry point is `read.read_compose`.

Theory: the steps are YAML (`yaml_text`), variables (`variables`), long forms (`forms`), one project from several files
(`project`), and the text of a job file (`convert`), which is then parsed like any other. So `job convert` prints
exactly what `job run` submits, and servers and nodes know only that a job is a project. Every value keeps its place.
"""

"""One module for each command or small family of commands; imported when one of its commands is called.

Commands with the same first word share a folder, if they need several modules.
"""

"""The installer inside the self-contained file: `./encamp-VERSION-linux-x86_64 install`.

Theory: the file's shell header verifies and unpacks it, holds a lock, and runs this package with the unpacked Python.
Each version has its own directory, and the link `current` selects one. Units name that link, but the command behind it
names its Python by the version's own path. So a process and all its children stay with the version that started them.
Every step can be repeated: after an interruption, the same command finishes the work.
"""

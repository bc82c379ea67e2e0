"""Whether a change of a job has worked. The only place that decides this. Pure.

`verdict.py` judges a version, with `services.py` or `completion.py`; `aftermath.py` says what has followed from it.
"""

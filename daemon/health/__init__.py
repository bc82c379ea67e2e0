"""Whether instances are available, whether planned work may stop them, and what is reported. Pure.

`availability.py` judges instances, and `budget.py` chooses those that may stop. `job_health.py` derives the health of a
job from the same judgements, and `findings.py` has the rules for the cluster itself. `outcomes/` says
whether a change has worked. No other code decides these.
"""

"""The steps of admission that belong to no controller; `endpoints/jobs/admission.py` lists all steps in order."""

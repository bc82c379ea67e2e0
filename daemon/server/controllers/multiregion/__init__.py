"""Jobs in several regions.

Theory: a submission is checked and then stored in every region, each time with the submitter's own rights
(`daemon/server/endpoints/jobs/rollouts.py`). After that no region writes into another. Each leader polls the phases of
the others (`controller.py`), and decides about its own region alone (`rules.py`). A region registers the job only when
its turn comes, so a version that fails earlier never exists there.
"""

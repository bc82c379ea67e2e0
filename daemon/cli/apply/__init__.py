"""`encamp apply`: makes the cluster match a folder.

Theory: `folder` reads the files into `resources`, each of which can compare itself with the cluster and write itself.
`changes` plans and applies them under the lock of the set's `record`, which also remembers what the set has created.
When the jobs are healthy, `prune` removes what is left over, unless an `unread` file or one of the `others`, the other
sets, may declare it. `watch` repeats that for each commit of a branch. All of it runs in the command, with the caller's
rights.
"""

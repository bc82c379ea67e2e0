"""Control groups, version 1 and 2, through plain files. The supervisor imports this package: keep it small.

`detect` finds the hierarchies of the machine. `layout` decides where a task's groups are and which settings they get.
`group` creates, watches, kills and removes them. `sample` reads their counters. `shared` keeps the settings of their
common parent. `delegation` finds the groups that an agent without root may use.
"""

"""Who may do what, and the secrets that the cluster keeps. Pure."""

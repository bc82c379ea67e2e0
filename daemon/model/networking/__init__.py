"""Services, routes and networks. Pure."""

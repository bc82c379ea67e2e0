"""Endpoints: the handlers of the operations that servers answer, one file per noun, in folders by subject."""

"""The operations that agents serve and their messages, one module for each subject. Pure."""

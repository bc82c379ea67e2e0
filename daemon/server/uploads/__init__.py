"""The blobs of uploads: their files on this server, and their copies on the others."""

ARG BASE
FROM ${BASE}
COPY tickets.py version /
CMD ["python", "/tickets.py", "api"]

ARG BASE
FROM ${BASE}
RUN python -m pip install "psycopg[binary]"
COPY photos.py /
ARG VERSION
ENV VERSION=${VERSION}
CMD ["python", "/photos.py"]

ARG BASE_IMAGE=python:3.12-slim
FROM ${BASE_IMAGE}
WORKDIR /app
COPY no.pl .
CMD ["perl", "no.pl"]

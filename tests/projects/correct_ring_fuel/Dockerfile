ARG BASE=python:3.12-slim
FROM ${BASE}
WORKDIR /opt/pump
COPY pump.pl ./
CMD ["perl", "pump.pl"]

ARG BASE_IMAGE=python:3.12-slim
FROM ${BASE_IMAGE}
WORKDIR /app
COPY app/ .
CMD ["python3", "-u", "peer.py"]

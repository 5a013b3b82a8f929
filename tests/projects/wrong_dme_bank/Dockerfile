ARG BASE_IMAGE=python:3.12-slim
FROM ${BASE_IMAGE}
WORKDIR /bank
COPY branch.py .
CMD ["python3", "-u", "branch.py"]

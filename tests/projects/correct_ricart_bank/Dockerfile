ARG BASE=python:3.12-slim
FROM ${BASE}
WORKDIR /app
COPY branch.py ./
CMD ["python3", "-u", "branch.py"]

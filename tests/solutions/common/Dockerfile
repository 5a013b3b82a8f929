ARG BASE_IMAGE=python:3.15-slim
FROM ${BASE_IMAGE}
ENV PYTHONUNBUFFERED=1
WORKDIR /app
COPY *.py ./
CMD ["python3", "node.py"]

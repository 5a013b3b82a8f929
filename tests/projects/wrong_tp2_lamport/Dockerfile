ARG BASE_IMAGE=python:3.12-slim
FROM ${BASE_IMAGE}
WORKDIR /tp
COPY noeud.py .
ENTRYPOINT ["python3", "-u", "noeud.py"]

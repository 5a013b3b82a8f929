ARG BASE_IMAGE=python:3.12-slim
FROM ${BASE_IMAGE}
COPY ring.py /srv/ring.py
ENTRYPOINT ["python3", "-u", "/srv/ring.py"]

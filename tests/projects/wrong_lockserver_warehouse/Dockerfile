ARG BASE=python:3.12-slim
FROM ${BASE}
WORKDIR /srv
COPY lockserver.py picker.py ./
CMD ["python3", "-u", "picker.py"]

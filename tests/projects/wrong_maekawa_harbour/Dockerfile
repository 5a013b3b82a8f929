ARG BASE_IMAGE
FROM ${BASE_IMAGE}
WORKDIR /srv
COPY crane.py .
ENTRYPOINT ["python3", "-u", "crane.py"]

ARG BASE
FROM ${BASE}
WORKDIR /app
COPY branch.py .
CMD ["python3", "-u", "branch.py"]

ARG BASE_IMAGE=python:3.12-slim
FROM ${BASE_IMAGE}
WORKDIR /code
COPY . .
CMD ["python3", "-u", "seller.py"]

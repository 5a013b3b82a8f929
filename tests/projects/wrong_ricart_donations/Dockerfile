ARG BASE=python:3.12-slim
FROM ${BASE}
WORKDIR /home/donor
COPY donor.pl ./
CMD ["perl", "donor.pl"]

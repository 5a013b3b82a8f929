ARG BASE_IMAGE
FROM ${BASE_IMAGE}
WORKDIR /farm
COPY valve.pl .
CMD ["perl", "valve.pl"]

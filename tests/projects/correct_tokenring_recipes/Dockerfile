ARG IMAGE
FROM ${IMAGE}
COPY cook.pl /opt/cook.pl
ENTRYPOINT ["perl", "/opt/cook.pl"]

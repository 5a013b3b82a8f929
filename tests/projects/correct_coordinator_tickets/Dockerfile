ARG BASE=node:20-slim
FROM ${BASE}
WORKDIR /usr/src/app
COPY *.js ./
CMD ["node", "seller.js"]

ARG NODE_IMAGE=node:20-slim
FROM ${NODE_IMAGE}
WORKDIR /usr/src/app
COPY *.js ./
CMD ["node", "index.js"]

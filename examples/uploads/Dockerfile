# syntax=docker/dockerfile:1
ARG BASE=node:26-slim

FROM $BASE AS build
WORKDIR /app
COPY package.json package-lock.json ./
RUN --mount=type=cache,target=/root/.npm npm ci --no-audit --no-fund
COPY tsconfig.json *.ts ./
RUN npm run build && npm prune --omit=dev --no-audit --no-fund

FROM $BASE
RUN apt-get update \
 && apt-get install -y --no-install-recommends file \
 && rm -rf /var/lib/apt/lists/* \
 && install -d -o 1000 -g 1000 /data
WORKDIR /app
COPY --from=build /app ./
COPY greeting.txt ./
ENV UPLOAD_DIR=/data
USER 1000:1000
EXPOSE 3000
CMD ["node", "dist/server.js"]

# Build from the root of the repository: docker build -f docs/deploy/Dockerfile -t ottla .
FROM rust:1.100-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo build --profile dist --locked --bin ottla

FROM debian:bookworm-slim
# A node needs certificate authorities to reach an object store or a token issuer over HTTPS.
RUN apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*
COPY --from=build /src/target/dist/ottla /usr/local/bin/ottla
RUN useradd --system --uid 10001 ottla && install -d -o ottla -g ottla /home/ottla
COPY docs/deploy/image /usr/local/lib/ottla
RUN /usr/local/lib/ottla/install
# These are defaults. Any other variable, a configuration file or a flag overrides them.
ENV OTTLA_IMAGE_LISTENERS=PLAINTEXT://0.0.0.0:9092
ENV OTTLA_IMAGE_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092
ENV OTTLA_IMAGE_LOG_DIRS=/data
USER ottla
VOLUME /data
EXPOSE 9092 9093
STOPSIGNAL SIGTERM
# A node may need minutes to recover its logs. The container is healthy as soon as one check succeeds.
HEALTHCHECK --interval=5s --timeout=5s --start-period=5m --retries=6 CMD ["ottla", "node", "ready"]
ENTRYPOINT ["/usr/local/lib/ottla/entrypoint"]
# docs/docker.md has the command that starts a node and publishes its console.
CMD ["node", "start"]

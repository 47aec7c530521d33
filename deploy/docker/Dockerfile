# docker build --tag headcount:0.4.0 --file deploy/docker/Dockerfile .
# With a prebuilt ./headcount, as in a release's tarball, add: --target prebuilt
FROM rust:1.100-slim-trixie AS build
# For deploy/notices.py. Any version will do.
# hadolint ignore=DL3008
RUN apt-get update && apt-get install --yes --no-install-recommends python3 && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
# The build has no git history. For `headcount --version`: --build-arg HEADCOUNT_BUILD_COMMIT=$(git rev-parse --short HEAD)
ARG HEADCOUNT_BUILD_COMMIT
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --release --locked --package headcount-cli \
    && cp target/release/headcount /headcount \
    && python3 deploy/notices.py >THIRD-PARTY-NOTICES

# The runtime image has no mkdir, so its empty directory comes from here.
FROM scratch AS empty
WORKDIR /empty

# Has the C library, and neither a shell nor a package manager. Its user has the id 65532.
FROM gcr.io/distroless/cc-debian13:nonroot AS runtime
# For --state. A new Docker volume at this path gets the directory's owner, so the agent can write to it.
COPY --from=empty --chown=65532:65532 /empty /var/lib/headcount
# Gossip; health, readiness and metrics, with --observe [::]:7948.
EXPOSE 7946/tcp 7946/udp 7948/tcp
ENTRYPOINT ["/usr/local/bin/headcount"]
CMD ["agent"]

FROM runtime AS prebuilt
COPY --chmod=755 headcount /usr/local/bin/headcount
COPY LICENSE-* THIRD-PARTY-NOTICES* /usr/share/doc/headcount/

FROM runtime
COPY --from=build /headcount /usr/local/bin/headcount
COPY --from=build /src/LICENSE-* /src/THIRD-PARTY-NOTICES /usr/share/doc/headcount/

# One image with all binaries, built from source; the command of a pod selects one. In the root of the repository:
#
#   docker build --file deploy/images/Dockerfile --tag isthmus:0.5.0 .
ARG BUILDER=docker.io/library/rust:1.95-bookworm
FROM ${BUILDER} AS tools
# The init container of sidecars redirects connections with nft. Python installs the cross compiler for `build.sh --platform`.
RUN command -v nft || { apt-get update && apt-get install --yes --no-install-recommends nftables python3-venv; }

FROM tools AS build
WORKDIR /source
COPY . .
ARG COMMIT=unknown
RUN ISTHMUS_COMMIT=${COMMIT} cargo build --locked --release --workspace \
    --bin isthmus --bin isthmus-agent --bin isthmus-gateway --bin isthmus-node --bin isthmus-server
RUN cd target/release && /source/deploy/images/rootfs.sh /rootfs isthmus isthmus-agent isthmus-gateway isthmus-node isthmus-server "$(command -v nft)"

FROM scratch
COPY --from=build /rootfs/ /
ENV PATH=/usr/local/bin:/usr/bin:/bin
USER 65532:65532

# One image with all programs of Dragnet; a pod's `command` says which one it runs.
#
#   podman build --build-arg REVISION="$(git rev-parse --short=12 HEAD)" --tag dragnet:0.8.0 .
#                                             (or docker build --file Containerfile, or buildah; `dragnet --version` tells the revision)
#
# What of the checkout it is given is in .containerignore, and for Docker's BuildKit, which reads only that, in Containerfile.dockerignore.
#
# What is in it: the programs, git, the shared libraries they are linked against, certificates of public authorities, licences, and the bill of
# materials as /usr/share/doc/dragnet/sbom.cdx.json. No shell and no package manager; nothing in it is ever written to.

# The release workflow replaces this stage with the output of tools/release-build.sh.
FROM docker.io/library/rust:1.100-bookworm AS build
RUN apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
        git libbz2-dev libclang-dev libjansson-dev liblzma-dev libmagic-dev libssl-dev pkg-config zlib1g-dev \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /dragnet
COPY . .
ARG REVISION=unknown
# A source archive of YARA in the build context, to link instead of the bundled libyara. `make image` sets it.
ARG LIBYARA=
# `dragnet` contains the other servers.
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/build \
    export XDG_CACHE_HOME=/build CARGO_TARGET_DIR=/build DRAGNET_REVISION="$REVISION" \
        CARGO_BUILD_JOBS="$(tools/resources.sh jobs)" \
    && tools/rocksdb.sh \
    && ROCKSDB_LIB_DIR="$(tools/rocksdb.sh --where)" ROCKSDB_STATIC=1 \
        tools/libyara.sh cargo build --locked --profile dist --package dragnet --package operator --package statsd-filter \
        ${LIBYARA:+--no-default-features --features=dragnet/system-libyara} \
    && tools/libyara.sh tools/image-root.sh /build/dist /image

FROM scratch
COPY --from=build /image /
ARG REVISION=unknown
LABEL org.opencontainers.image.title="Dragnet" \
      org.opencontainers.image.description="Keeps every stored file under examination with YARA: all programs" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.revision=$REVISION
ENV PATH=/ SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt
WORKDIR /
USER 65532:65532
# Without a command it explains itself.
CMD ["/dragnet", "--help"]

# The last stage of Dockerfile, for a root filesystem that build.sh has made from existing binaries.
ARG BASE=scratch
FROM ${BASE}
COPY rootfs/ /
ENV PATH=/usr/local/bin:/usr/bin:/bin
USER 65532:65532

#!/bin/sh
# Copies binaries into the root filesystem of an image, with their libraries and the CA certificates of this machine.
#
#   deploy/images/rootfs.sh ROOTFS BINARY...
set -eu
rootfs=$1
shift

mkdir -p "$rootfs/usr/local/bin" "$rootfs/etc"
for binary in "$@"; do
    strip -o "$rootfs/usr/local/bin/${binary##*/}" "$binary"
    chmod 755 "$rootfs/usr/local/bin/${binary##*/}"
    ldd "$binary" | awk '$2 == "=>" && $3 ~ /^\// { print $3 } $1 ~ /^\// { print $1 }' | while read -r library; do
        [ -f "$rootfs$library" ] || install -D -m 755 "$(readlink -f "$library")" "$rootfs$library"
    done
done
# For JWKS, bundle endpoints and TLS to external services.
for certificates in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt; do
    [ ! -f "$certificates" ] || install -D -m 644 "$certificates" "$rootfs/etc/ssl/certs/ca-certificates.crt"
done
printf 'nonroot:x:65532:65532:nonroot:/nonexistent:/sbin/nologin\n' >"$rootfs/etc/passwd"
printf 'nonroot:x:65532:\n' >"$rootfs/etc/group"

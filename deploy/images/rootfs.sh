#!/bin/sh
# Copies binaries into the root filesystem of an image, with their libraries and the CA certificates of this machine.
#
#   deploy/images/rootfs.sh ROOTFS BINARY...
#
# With SYSROOT, the libraries come from that directory, and the binaries can be for another CPU.
set -eu
rootfs=$1
shift

copy_from_machine() {
    strip -o "$rootfs/usr/local/bin/${1##*/}" "$1"
    chmod 755 "$rootfs/usr/local/bin/${1##*/}"
    ldd "$1" | awk '$2 == "=>" && $3 ~ /^\// { print $3 } $1 ~ /^\// { print $1 }' | while read -r library; do
        [ -f "$rootfs$library" ] || install -D -m 755 "$(readlink -f "$library")" "$rootfs$library"
    done
}

# Copies the loader and the libraries that a file needs, and those that they need. ldd would have to run the loader.
copy_needed() (
    for name in $(LC_ALL=C readelf --program-headers --dynamic "$1" | sed -nE 's/.*(interpreter: |Shared library: \[)(.*)\]/\2/p'); do
        library=$(find "$SYSROOT" -path "*-linux-gnu/${name##*/}" | head -n1)
        [ -n "$library" ] || { echo "rootfs.sh: $1 needs $name, which $SYSROOT lacks" >&2 && exit 1; }
        case $name in /*) path=$name ;; *) path=${library#"$SYSROOT"} ;; esac
        [ ! -f "$rootfs$path" ] || continue

        install -D -m 755 "$library" "$rootfs$path"
        copy_needed "$library"
    done
)

mkdir -p "$rootfs/usr/local/bin" "$rootfs/etc"
for binary in "$@"; do
    if [ -n "${SYSROOT:-}" ]; then
        install -m 755 "$binary" "$rootfs/usr/local/bin"
        copy_needed "$binary"
    else
        copy_from_machine "$binary"
    fi
done
# For JWKS, bundle endpoints and TLS to external services.
for certificates in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt /etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem; do
    [ ! -f "$certificates" ] || install -D -m 644 "$certificates" "$rootfs/etc/ssl/certs/ca-certificates.crt"
done
[ -s "$rootfs/etc/ssl/certs/ca-certificates.crt" ] || { echo 'rootfs.sh: this machine has no CA bundle; install ca-certificates' >&2 && exit 1; }
printf 'nonroot:x:65532:65532:nonroot:/nonexistent:/sbin/nologin\n' >"$rootfs/etc/passwd"
printf 'nonroot:x:65532:\n' >"$rootfs/etc/group"

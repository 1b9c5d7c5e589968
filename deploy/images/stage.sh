#!/bin/sh
# The part of build.sh that needs Linux: builds the binaries, and writes the root filesystem of each image into a directory.
#
#   deploy/images/stage.sh DIRECTORY PROFILE SAMPLE FROM ENVOY ARCHITECTURE
#
# SAMPLE is true or false. FROM and ENVOY may be empty. Without an ARCHITECTURE, the images get the libraries of this machine.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
. "$root/deploy/setup/common.sh"

stage=$1 profile=$2 sample=$3 from=$4 envoy=$5 architecture=$6

programs='isthmus isthmus-agent isthmus-gateway isthmus-server isthmus-node'
if [ -z "$from" ] && [ -n "$architecture" ]; then
    # shellcheck disable=SC2086 # names
    from=$("$root/deploy/setup/cross.sh" "$architecture" "$profile" $programs)
elif [ -z "$from" ]; then
    # The same packages as in other builds, so that cargo reuses the results, but only the binaries of the images.
    binaries=$programs
    [ "$sample" = false ] || binaries="$binaries isthmus-lab"
    # shellcheck disable=SC2046,SC2086 # one flag for each binary
    (cd "$root" && "${CARGO:-cargo}" build --locked --profile "$profile" --workspace \
        $(printf -- '--bin %s ' $binaries)) >&2
    from=${CARGO_TARGET_DIR:-$root/target}/$(profile_directory "$profile")
fi

# The user of the images is not the owner of their files.
umask 022

# libraries PROGRAM: its shared libraries, with the loader last.
libraries() {
    ldd "$1" | awk '$2 == "=>" && $3 ~ /^\// { print $3 } $1 ~ /^\// { loader = $1 } END { if (loader) print loader }'
}

for program in $programs; do
    [ -x "$from/$program" ] || fail "$from/$program does not exist; build it first, or omit --from"
done
# The init container of sidecars redirects connections with nft.
sysroot='' nft=$(command -v nft)
if [ -n "$architecture" ]; then
    sysroot=$stage/debian nft=$stage/debian/usr/sbin/nft
    "$here/sysroot.sh" "$sysroot" "$architecture"
fi
# shellcheck disable=SC2086 # names
(cd "$from" && SYSROOT=$sysroot "$here/rootfs.sh" "$stage/isthmus/rootfs" $programs "$nft")
SYSROOT=$sysroot "$here/rootfs.sh" "$stage/capture/rootfs" "$nft"
rm -rf "$stage/debian"

if [ -n "$envoy" ]; then
    ln -s "$envoy" "$stage/envoy"
    "$here/rootfs.sh" "$stage/proxy/rootfs" "$stage/envoy"
fi

if [ "$sample" = true ]; then
    own=$stage/sample/rootfs/opt/isthmus
    mkdir -p "$own"
    strip -o "$own/isthmus-lab" "$from/isthmus-lab"
    libraries "$from/isthmus-lab" | while read -r library; do
        install -D -m 755 "$(readlink -f "$library")" "$own/lib/$(basename "$library")"
    done
    loader=$(libraries "$from/isthmus-lab" | tail -n1)
    mkdir -p "$stage/sample/rootfs/usr/local/bin"
    printf '#!/bin/sh\nexec /opt/isthmus/lib/%s --library-path /opt/isthmus/lib /opt/isthmus/isthmus-lab "$@"\n' \
        "$(basename "$loader")" >"$stage/sample/rootfs/usr/local/bin/isthmus-lab"
    chmod 755 "$stage/sample/rootfs/usr/local/bin/isthmus-lab"
fi

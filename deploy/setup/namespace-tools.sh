#!/bin/sh
# Provides ip and nft for the tests in network namespaces. Needs no root.
#
# On Debian and Ubuntu, missing programs and their libraries are extracted to
# ${ISTHMUS_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/isthmus}/network, where the tests find them. Concurrent runs are safe.
set -eu
. "$(dirname "$0")/common.sh"

directory=$(cache_directory)/network
mkdir -p "$directory/bin"
one_at_a_time "$directory/.lock"
PATH=$PATH:$directory/bin

missing=''
command -v ip >/dev/null 2>&1 || missing=" iproute2"
command -v nft >/dev/null 2>&1 || missing="$missing nftables"
[ -n "$missing" ] || exit 0
command -v apt-get >/dev/null 2>&1 || fail "install these packages:$missing" 69

work=$(mktemp -d "$directory/.fetch.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# Runs apt-get with its own package lists, because those of the machine can be missing or outdated.
apt() {
    apt-get -q -o "Dir::State::lists=$work/lists" -o "Dir::Cache=$work/cache" -o Debug::NoLocking=true "$@" >"$work/log" 2>&1 ||
        fail "apt could not download$missing: $(tail -n 5 "$work/log")" 69
}
say "downloading$missing"
mkdir -p "$work/lists/partial" "$work/cache/archives/partial"
apt update
# shellcheck disable=SC2086 # package names
apt install --yes --download-only --no-install-recommends $missing

for package in "$work"/cache/archives/*.deb; do
    dpkg-deb --extract "$package" "$directory/root"
done

libraries=$(find "$directory/root" -type d -name '*-linux-gnu' | paste -sd: -)
for name in ip nft; do
    program=$(find "$directory/root" -type f -path "*bin/$name")
    [ -n "$program" ] || continue
    printf '#!/bin/sh\nLD_LIBRARY_PATH="%s" exec "%s" "$@"\n' "$libraries" "$program" >"$work/$name"
    chmod +x "$work/$name"
    mv -f "$work/$name" "$directory/bin/$name"
done

#!/bin/sh
# Tests the capture rules on another kernel: Debian's, under QEMU, with cgroup v2. It lacks the module nft_fib_inet, as the node images of
# AKS, GKE and Docker Desktop do. The virtual machine has no network, and reads the programs of this machine.
#
#   multi-cluster-e2e/kernel/run.sh DIRECTORY_OF_THE_BINARIES
#
# Requires root on Debian x86-64.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../../deploy/setup/common.sh"
binaries=$(cd "${1:?name the directory of the binaries}" && pwd)

set --
for pair in qemu-system-x86_64:qemu-system-x86 busybox:busybox-static cpio:cpio depmod:kmod; do
    command -v "${pair%%:*}" >/dev/null 2>&1 || set -- "$@" "${pair##*:}"
done
[ $# = 0 ] || install_debian "$@"

# The package is only unpacked, because an installation would change how this machine boots.
package=$(apt-cache depends linux-image-amd64 | awk '$1 == "Depends:" { print $2; exit }')
[ -n "$package" ] || fail "apt does not know linux-image-amd64; run: apt-get update" 69
kernel=$(cache_directory)/$package
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
if [ ! -f "$kernel/vmlinuz" ]; then
    say "downloading $package"
    (cd "$work" && apt-get download -qq "$package" 2>/dev/null && dpkg-deb --extract ./*.deb unpacked) || fail "could not download $package" 69
    rm -rf "$kernel"
    mkdir -p "$kernel/root"
    (cd "$work/unpacked" && find lib/modules/*/kernel/net lib/modules/*/kernel/lib lib/modules/*/kernel/crypto lib/modules/*/kernel/fs/9p \
        lib/modules/*/kernel/fs/netfs lib/modules/*/kernel/fs/fscache lib/modules/*/kernel/drivers/virtio lib/modules/*/kernel/drivers/net/veth.ko* \
        lib/modules/*/modules.* -type f ! -name 'nft_fib_inet.*' | cpio --quiet -pdm "$kernel/root")
    depmod --basedir "$kernel/root" "${package#linux-image-}"
    mv "$work"/unpacked/boot/vmlinuz-* "$kernel/vmlinuz"
fi

unit_tests=$("${CARGO:-cargo}" test --locked --workspace --no-run --bin isthmus-node --message-format=json |
    sed -n 's/.*"executable":"\([^"]*\/deps\/isthmus_node-[^"]*\)".*/\1/p')
cp -R "$kernel/root" "$work/root"
install -D "$(command -v busybox)" "$work/root/bin/busybox"
install "$here/init.sh" "$work/root/init"
cat >"$work/root/tests" <<TESTS
if nft 'add table inet t; add chain inet t c { type filter hook prerouting priority 0; }; add rule inet t c fib daddr type local return'; then
    echo 'the kernel has the module nft_fib_inet'
    exit 1
fi
'$binaries/isthmus-agent' capture --node vm --self-test
ISTHMUS_REQUIRE=all '$unit_tests' self_test::tests
TESTS
(cd "$work/root" && find . | cpio --quiet -o -H newc) >"$work/initrd"

timeout 900 qemu-system-x86_64 -m 1024 -cpu max -nic none -nographic -no-reboot -kernel "$kernel/vmlinuz" -initrd "$work/initrd" \
    -append 'console=ttyS0 quiet panic=-1' -virtfs local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap \
    </dev/null | tr -cd '[:print:]\n' | tee "$work/output"
grep -q '^all tests passed' "$work/output" || fail "the tests failed on $package"

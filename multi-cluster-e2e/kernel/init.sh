#!/bin/busybox sh
# The first process of the virtual machine of run.sh. It runs /tests in the root directory of the host.
# shellcheck shell=sh
set -e
trap 'poweroff -f' EXIT

# The kernel loads its modules with /sbin/modprobe.
/bin/busybox mkdir -p /sbin /usr/bin /usr/sbin /host
/bin/busybox --install -s
echo
uname -sr
modprobe -a virtio_pci 9pnet_virtio 9p

mount -t 9p -o ro,trans=virtio,cache=loose,msize=262144 host /host
mount -t proc none /host/proc
mount -t sysfs none /host/sys
mount -t cgroup2 none /host/sys/fs/cgroup
mount -t devtmpfs none /host/dev
mount -t tmpfs none /host/run

PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/run TMPDIR=/run chroot /host /bin/sh -ec "$(cat /tests)"
echo 'all tests passed'

#!/bin/sh
# Tests the scripts of the kind lab on emulated machines: without root, flock and timeout, and with mocks of Docker, Podman and kind.
# shellcheck disable=SC2016 # for the shells of the cases
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"

machine=$(mktemp -d)
trap 'rm -rf "$machine"' EXIT
mock() {
    printf '#!/bin/sh\n%s\n' "$2" >"$machine/bin/$1"
    chmod 755 "$machine/bin/$1"
}
new_machine() {
    rm -rf "${machine:?}/bin"
    mkdir "$machine/bin"
    for program in awk cat cut dirname grep head mkdir mktemp perl rm sed seq sh sleep tr; do
        ln -s "$(command -v "$program")" "$machine/bin/"
    done
    mock id 'echo 1000'
    mock uname 'echo Darwin'
    mock shasum 'cat >/dev/null; echo hash'
}
# expect NAME PATTERN COMMANDS: runs the commands on the machine, and compares their output, in one line, with the pattern.
expect() {
    output=$(env -i PATH="$machine/bin" HOME="$machine" here="$here" ISTHMUS_KIND="$machine/bin/kind" \
        sh -euc ". \"\$here/lib.sh\"; $3" 2>&1 | tr '\n' ' ')
    # shellcheck disable=SC2254 # a pattern
    case ${output% } in $2) echo "ok  $1" ;; *) fail "$1: expected $2, but got: $output" ;; esac
}

new_machine
expect 'lock works without flock' 'first second' '
    (one_at_a_time "$HOME/lock"; (exec 9>&-; one_at_a_time "$HOME/lock"; echo second) & sleep 0.5; echo first)'
mock docker 'case $1 in context) echo unix:///mock ;; -H) echo "permission denied" >&2; exit 1 ;; esac'
expect 'engine error names the cause' '*start Docker or Podman*permission denied' '"$root/deploy/setup/engine.sh"'
mock podman 'case $1 in ps) echo node ;; image) echo id ;; save) echo "$@" >&2 ;; esac'
expect 'Podman replaces an unreachable Docker' KIND_EXPERIMENTAL_PROVIDER=podman '"$root/deploy/setup/engine.sh"'
expect 'nodes get the images of Podman under the name that the kubelet uses' 'save docker.io/library/isthmus:kind' '
    KIND_EXPERIMENTAL_PROVIDER=podman clusters=east; load_images isthmus:kind'

new_machine
public=kindest/node:v1.0.0@sha256:$(printf %064d 0)
mock kind "# $public"'
case $* in create*--quiet*) exit 1 ;; create*) echo "requires cgroup v2" >&2; exit 1 ;; esac'
chosen='choose_node_image; echo "${ISTHMUS_NODE_IMAGE:-none}"'
mock docker '[ "$1" = pull ]'
expect 'public node image is pulled by digest' "*pulling* docker.io/$public" "$chosen"
mock docker 'case $* in image*@*) exit 1 ;; esac'
expect 'loaded node image is not pulled' "docker.io/${public%@*}" "$chosen"
mock docker 'exit 1'
expect 'node image is built if the pull fails' '*building one* none' "$chosen"
# A shell function has no local variables, and only a machine without a built node image takes this path.
for variable in $(sed '/^choose_node_image/q' "$here/up.sh" | grep -oE '(^| )[a-z_]+=' | tr -d = | sort -u); do
    expect "choice of the node image keeps \$$variable of up.sh" '* kept' "$variable=kept; choose_node_image; echo \$$variable" >/dev/null
done

mock docker 'echo 128; echo v2'
expect 'inotify limit of Ubuntu stops the lab' '*3 nodes need about 201*sysctl -w fs.inotify.max_user_instances=512' 'check_inotify image 3; echo continued'
expect 'errors of kind are shown' '*requires cgroup v2' '
    DOCKER_HOST=unix:///mock ISTHMUS_NODE_IMAGE=image "$root/deploy/setup/kind-cluster.sh" up east 1 "$HOME/config"'
mock docker 'echo 512; echo v2'
expect 'advised inotify limit is accepted' continued 'check_inotify image 3; echo continued'
mock docker 'echo 128'
expect 'default inotify limit is enough with cgroup v1' continued 'check_inotify image 4; echo continued'

mock docker 'echo 2000000000'
expect 'small virtual machine is explained' '*only 2000 MB*8 GB' check_memory
expect 'process lab leads to the kind lab on macOS' '*make kind*' '"$root/deploy/setup/envoy.sh"'
mock docker '[ "$1" != pull ] || echo "rate limit" >&2; exit 1'
expect 'failed pull of Envoy is shown on macOS' '*rate limit*could not pull*' 'ISTHMUS_NODE_IMAGE=image; provide_envoy'

new_machine
mock uname 'echo Linux'
for program in cargo ldd nft strip; do mock "$program" :; done
expect 'missing compiler is explained' '*apt install build-essential*' check_compiler
mock cc 'echo libc.a'
expect 'missing static library of Fedora is explained' '*dnf install glibc-static*' check_compiler
mock cc 'echo /usr/lib64/libc.a'
expect 'complete toolchain is accepted' continued 'check_compiler; echo continued'

grep -qF "image: ${ENVOY_IMAGE%@*}" "$root/deploy/chart/values.yaml" || fail "ENVOY_IMAGE in lib.sh differs from the chart's default"

# shellcheck shell=sh disable=SC2154 # up.sh sets the variables
# The steps of `up.sh --wan`. Each node runs `isthmus-lab node-links` for the packets that it receives from other clusters.
# Nothing runs outside of the nodes, so the links end with them.

LINKS_SOCKET=/run/isthmus-links.sock
LINKS_LOG=/var/log/isthmus-links.log

# start_links SPEC: starts or replaces the links. SPEC is the value of --wan.
start_links() (
    spec=$1
    set --
    for cluster in $clusters; do
        for address in $(addresses_of "$cluster"); do set -- "$@" --node "$cluster=$address"; done
    done
    for cluster in $clusters; do
        for node in $(nodes_of "$cluster"); do
            # The image has the binary for Linux, with its own C library.
            docker run --rm --network none --log-driver none --entrypoint tar isthmus-sample:kind -C / -cf - opt/isthmus usr/local/bin/isthmus-lab |
                docker exec --interactive "$node" sh -ec "tar -C / --no-same-owner -xf -; : >$LINKS_LOG"
            docker exec --detach "$node" sh -c "exec \"\$@\" >>$LINKS_LOG 2>&1" sh \
                isthmus-lab node-links --socket "$LINKS_SOCKET" --cluster "$cluster" --wan "$spec" "$@" >/dev/null
            docker exec "$node" timeout 60 sh -c "until [ -s $LINKS_LOG ]; do sleep 0.2; done; grep -qx ready $LINKS_LOG" ||
                fail "could not start the links in $cluster: $(docker exec "$node" cat "$LINKS_LOG")"
        done
    done
)

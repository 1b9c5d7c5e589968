#!/bin/sh
# The chained CNI plugin of isthmus-node. It holds the new network namespace of a listed pod until the node proxy has written rules there.
# All other pods pass at once.
set -eu
config=$(cat)
case $CNI_COMMAND in
VERSION)
    echo '{"cniVersion":"1.0.0","supportedVersions":["0.3.0","0.3.1","0.4.0","1.0.0","1.1.0"]}'
    exit
    ;;
ADD) ;;
*) exit ;;
esac

uid=${CNI_ARGS:-}
uid=${uid##*K8S_POD_UID=}
pod=$0.d/${uid%%;*}
if [ -f "$pod" ]; then
    # The node proxy opens this descriptor, and empties the file when the rules exist.
    exec 3<"$CNI_NETNS"
    echo $$ >"$pod"
    seconds=0
    while [ -s "$pod" ]; do
        if [ $((seconds += 1)) -gt 20 ]; then
            echo '{"cniVersion":"1.0.0","code":11,"msg":"this ambient pod waits for the pod isthmus-node of its node"}'
            exit 1
        fi
        sleep 1
    done
fi

# Container runtimes write compact JSON with sorted keys, so only the type follows the result.
result=${config#*'"prevResult":'}
printf '%s\n' "${result%',"type":'*}"

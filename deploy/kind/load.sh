#!/bin/sh
# Copies images of the container engine into all nodes of the kind lab: deploy/kind/load.sh IMAGE...
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"
use_lab
load_images "$@"

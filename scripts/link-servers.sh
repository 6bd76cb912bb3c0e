#!/usr/bin/env bash
# link-servers.sh DIR: gives DIR/vtsingle the names of the other servers. It contains all four, and its name selects one.
#
# The links are hard, so that a copy of any name works alone, and the audit log reports the right binary.
set -euo pipefail

folder=${1:?usage: link-servers.sh DIR}
for name in vtstorage vtinsert vtselect; do ln -f "$folder/vtsingle" "$folder/$name"; done

#!/bin/sh
# usage: refresh-token FILE COMMAND...
#
# Replaces FILE atomically with the token that COMMAND prints, and keeps the old token if COMMAND
# fails. See "Short-lived passwords" in docs/stores/hosted.md.
#
# Keep FILE in a private directory in memory, so that the token is not written to a disk. This line
# in /etc/tmpfiles.d/jobs.conf creates one for the user jobs:
#
#   d /run/jobs 0700 jobs jobs
set -eu
file=$1
shift
new=$(mktemp "$file.XXXXXX") # only this user can read it
trap 'rm -f "$new"' EXIT
"$@" >"$new"
test -s "$new"
mv "$new" "$file"

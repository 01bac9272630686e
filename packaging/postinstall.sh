#!/bin/sh
# Create root's lock directory now. systemd recreates it at each boot.
set -e
if command -v systemd-tmpfiles >/dev/null; then
  systemd-tmpfiles --create redlatch.conf
fi

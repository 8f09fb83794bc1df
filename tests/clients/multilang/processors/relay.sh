#!/bin/bash
# Connects the daemon to a test that listens on the port $1 of loopback and acts as the processor.
# The background `sleep` ignores the daemon's pipes and holds the socket, so the test sees whether it was killed.
exec 3<>"/dev/tcp/127.0.0.1/$1"
sleep 600 &
cat <&3 &
exec cat >&3

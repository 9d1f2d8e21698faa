#!/bin/dash
# Docker's client, with a version as in Docker's own packages. Mesos runs `docker -H SOCKET --version` and refuses Debian's
# suffix.
program=/usr/libexec/docker/docker
# Most of a call is the start of the program, which is a quarter faster with one thread and less garbage collection.
export GOMAXPROCS=1 GOGC=1000
case "$#:$*" in
'1:--version' | '1:-v' | '3:-H '*' --version' | '3:-H '*' -v')
    "$program" --version | sed 's/+dfsg[0-9]*//'
    ;;
*)
    exec "$program" "$@"
    ;;
esac

#!/bin/dash
# Docker's client, which never pulls `lab/…`, and has a version as in Docker's own packages. Mesos runs
# `docker -H SOCKET --version` and refuses Debian's suffix.
program=/usr/libexec/docker/docker
# Most of a call is the start of the program, which is a quarter faster with one thread and less garbage collection.
export GOMAXPROCS=1 GOGC=1000
case "$#:$*" in
'1:--version' | '1:-v' | '3:-H '*' --version' | '3:-H '*' -v')
    "$program" --version | sed 's/+dfsg[0-9]*//'
    ;;
*' lab/'*)
    # The lab's images come from archives. On Docker Hub, the account `lab` belongs to somebody else.
    command=''
    for word; do
        shift
        set -- "$@" "$word"
        case $command:$word in
        :pull) command=$word ;;
        :run | :create)
            command=$word
            set -- "$@" --pull=never
            ;;
        :exec | :inspect | :tag | :save | :rmi | :images) command=$word ;;
        pull:lab/*)
            echo "Error: image $word not found: the lab loads it from an archive, in chapter 5" >&2
            exit 1
            ;;
        esac
    done
    exec "$program" "$@"
    ;;
*)
    exec "$program" "$@"
    ;;
esac

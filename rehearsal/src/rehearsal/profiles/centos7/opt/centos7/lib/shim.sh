# Functions for the shims in ../bin. A shim makes a program of Debian behave like the version of CentOS 7: it refuses what
# that version does not support, with its message and exit status, and prints as that version does. The shims run in dash,
# so that they work with any /bin/sh.
# shellcheck shell=dash

# Each shim has the name of its program.
me=${0##*/}

# refuse STATUS LINE…: print a message and exit.
refuse() {
    status=$1
    shift
    printf '%s\n' "$@" >&2
    exit "$status"
}

# real ARGUMENT…: run the program itself instead of the shim.
real() {
    for place in /usr/bin /usr/sbin; do
        [ ! -x "$place/$me" ] || exec "$place/$me" "$@"
    done
    refuse 127 "sh: $me: command not found"
}

# usual ARGUMENT…: set $options as getopt(1) would for $short and $long, without starting a process. It fails for errors
# and for rare forms: abbreviations, joined letters, `--name=value`, and words with a single quote.
usual() {
    options='' rest=''
    case $* in (*\'*) return 1 ;; esac
    while [ $# -gt 0 ]; do
        case $1 in
        (--) shift && break ;;
        (--*[!a-z0-9-]*) return 1 ;;
        (--*) table=,$long, entry=,${1#--} end=, ;;
        (-[A-Za-z0-9]) table=$short entry=${1#-} end='' ;;
        (-?*) return 1 ;;
        (*)
            case $short in (+*) break ;; esac
            rest="$rest '$1'"
            shift
            continue
            ;;
        esac
        case $table in
        (*"$entry::$end"*) options="$options $1 ''" ;;
        (*"$entry:$end"*) [ $# -gt 1 ] && options="$options $1 '$2'" && shift || return 1 ;;
        (*"$entry$end"*) options="$options $1" ;;
        (*) return 1 ;;
        esac
        shift
    done
    options="$options --$rest"
    for word; do options="$options '$word'"; done
}

# options SHORT LONG ARGUMENT…: parse the arguments like getopt_long(3) in the old program, into $options, for
# `eval "set -- $options"`. SHORT and LONG are as in getopt(1). On failure, $options has the message.
options() {
    short=$1 long=$2
    shift 2
    ! usual "$@" || return 0
    options=$(/usr/bin/getopt -s sh -n "$me" -o "$short" -l "$long" -- "$@" 2>/dev/null) && return
    options=$(/usr/bin/getopt -Q -n "$me" -o "$short" -l "$long" -- "$@" 2>&1)
    return 1
}

# newer STATUS FORMAT LIST ARGUMENT…: refuse arguments in LIST, whose words have a blank before and after each. FORMAT is
# the message for printf, with one %s for the argument.
newer() {
    status=$1 format=$2 list=$3
    shift 3
    for word; do
        case $list in
        # shellcheck disable=SC2059 # it is a format
        (*" ${word%%=*} "*) refuse "$status" "$(printf "$format" "$word")" ;;
        esac
    done
}

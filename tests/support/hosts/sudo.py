"""A double of sudo for hosts of the loopback, and the login that gives it a password."""

DOUBLE = """
if [ -e "$HOME/requiretty" ] && ! (: </dev/tty) 2>/dev/null; then
  echo 'sudo: sorry, you must have a tty to run sudo' >&2; exit 1
fi
[ ! -e "$HOME/refuses" ] || { cat "$HOME/refuses" >&2; exit 1; }
while :; do case $1 in -n) quiet=yes; shift;; -k|-S) shift;; -p) prompt=$2; shift 2;; *) break;; esac; done
if [ -n "$quiet" ]; then
  [ -e "$HOME/nopasswd" ] || { echo 'sudo: a password is required' >&2; exit 1; }
elif [ ! -e "$HOME/needs-no-prompt" ]; then
  until printf %s "$prompt" >&2; IFS= read -r given; [ "$given" = "$(cat "$HOME/password")" ]; do
    echo "${given:-end of input}" >> "$HOME/failures"  # as pam_faillock counts them
    [ -n "$given" ] && [ ! -e "$HOME/one-try" ] || { echo 'sudo: 1 incorrect password attempt' >&2; exit 1; }
    echo 'Sorry, try again.' >&2
  done
fi
[ ! -e "$HOME/forbids" ] || { cat "$HOME/forbids" >&2; exit 1; }
SUDOED=yes exec "$@"
"""
PASSWORD = {"become": "sudo", "become_password": "env:BECOME"}

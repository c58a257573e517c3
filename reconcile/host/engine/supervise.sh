# Usage: sh -c SCRIPT NAME SIGNAL COMMAND...
#
# Runs the command, and exits with it. After SIGNAL, passes that to the command, and to each process whose parent has ended, and
# exits only when none is left. The signal thus gets past shells and package managers, but a program still stops its own children.

# The trap is set first, because PID 1 loses a signal for which it has no handler.
mesh_stopping=
trap 'mesh_stopping=yes' "$1"
(
	trap - INT QUIT # a shell ignores these in the background
	shift
	exec "$@"
) &
main=$!
signal=$1
exec 2>/dev/null # any process can end while it is being read

if [ -z "$mesh_stopping" ]; then
	wait "$main"
	status=$?
	[ -n "$mesh_stopping" ] || exit "$status"
fi

send_signal() {
	# The rest of a pipeline ends with its input, and must take the program's last output.
	if [ "$1" != "$main" ] && [ -p "/proc/$1/fd/0" ]; then
		return
	fi
	arguments=
	read -r arguments <"/proc/$1/cmdline"
	case $arguments in
	sh-c* | /bin/sh-c*) kill -s TERM "$1" ;; # a shell outlasts some of the other signals
	*) kill -s "$signal" "$1" ;;
	esac
}

signalled=
empty_scans=0
while [ "$empty_scans" -lt 2 ]; do # one scan can miss a process whose parent ends meanwhile
	empty_scans=$((empty_scans + 1))
	for file in /proc/[0-9]*/stat; do
		read -r stat <"$file" || continue
		pid=${stat%% *}
		case ${stat##*) } in # the state, and the parent
		[!Z]" 1 "* | [!Z]" $$ "*) [ "$pid" != $$ ] || continue ;;
		*) continue ;;
		esac
		empty_scans=0
		case "$signalled " in
		*" $pid "*) continue ;;
		esac
		signalled="$signalled $pid"
		send_signal "$pid"
	done
	[ "$empty_scans" -gt 0 ] || sleep 0.05
done
wait "$main"

#!/bin/sh
# Usage: run /usr/lib/rabbitmq/lib/rabbitmq_server-VERSION/sbin/rabbitmq-server
# Starts the newest installed RabbitMQ. The argument names the version that the mesh was installed with.
# It is part of a signed declaration, so it outlives package upgrades.
set -eu
series() { # series PATH: print the major and minor version
  version=${1##*/rabbitmq_server-}
  echo "${version%%/*}" | cut -d. -f1,2
}
server=$(printf '%s\n' "${1%/rabbitmq_server-*}"/rabbitmq_server-*/sbin/rabbitmq-server | sort -V | tail -n 1)
if [ ! -x "$server" ]; then
  echo "RabbitMQ is not installed; install it with: apt install rabbitmq-server" >&2
  exit 127
fi

# RabbitMQ can read the data of another release series only after manual upgrade steps. The controller
# recreates everything in the broker, so each later series starts empty, in its own directory.
first=$RABBITMQ_MNESIA_BASE.series
[ -s "$first" ] || series "$1" >"$first"
if [ "$(series "$server")" != "$(cat "$first")" ]; then
  RABBITMQ_MNESIA_BASE=$RABBITMQ_MNESIA_BASE-$(series "$server")
  [ -d "$RABBITMQ_MNESIA_BASE" ] || echo "RabbitMQ $(series "$server") starts empty, in $RABBITMQ_MNESIA_BASE" >&2
fi

# Erlang would otherwise start its port mapper as a daemon that outlives RabbitMQ.
setpriv --pdeathsig TERM epmd -port "$ERL_EPMD_PORT" -address "$ERL_EPMD_ADDRESS" &

# RabbitMQ loads code on demand, so it cannot keep running once an upgrade has removed its files. Stop it,
# and the supervisor starts the new version.
setpriv --pdeathsig KILL sh -c '
  pause() { setpriv --pdeathsig KILL sleep "$1"; }
  while [ -e "$0" ]; do pause 5; done
  echo "$0 was removed; stopping RabbitMQ" >&2
  kill -TERM $PPID && pause 60 && kill -KILL $PPID' "$server" &

exec "$server"

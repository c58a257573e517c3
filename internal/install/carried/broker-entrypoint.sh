#!/bin/sh
# Starts RabbitMQ as its own user. As in the official image, the server itself reads
# RABBITMQ_DEFAULT_USER, RABBITMQ_DEFAULT_PASS, RABBITMQ_DEFAULT_VHOST and RABBITMQ_NODENAME.
set -eu
if [ "${1:-}" = rabbitmq-server ] && [ "$(id -u)" = 0 ]; then
	mkdir -p "$RABBITMQ_MNESIA_BASE"
	find /var/lib/rabbitmq ! -user rabbitmq -exec chown rabbitmq:rabbitmq {} +
	exec su -s /bin/sh rabbitmq -c 'exec "$0" "$@"' "$@"
fi
exec "$@"

#!/bin/sh
# Starts this machine's part of the lab's external services. It runs at every boot, as /etc/rc.local.
set -eu
dir=/etc/cluster
. $dir/env # ADDRESS, MEMBERS (name=address pairs) and WEED
name=$(hostname)

# supervise LOG USER COMMAND… restarts a server whenever it exits, as a service manager would.
supervise() {
  log=$1 user=$2
  shift 2
  setsid -f sh -c 'while :; do "$@"; sleep 1; done' - setpriv --reuid="$user" --regid="$user" --init-groups "$@" \
    >>"/var/log/$log.log" 2>&1 </dev/null
}

# each FORMAT prints FORMAT once for each member, with NAME and ADDRESS replaced.
each() {
  for member in $MEMBERS; do
    # shellcheck disable=SC2059
    printf "$1" | sed "s/NAME/${member%=*}/g; s/ADDRESS/${member#*=}/g"
  done
}

# private_dir DIR USER creates a data directory with a copy of the TLS key that USER can read.
private_dir() {
  install -d -m 700 -o "$2" "$1"
  install -m 600 -o "$2" $dir/server.key "$1/"
}

start_s3() {
  mkdir -p /srv/s3
  cat >$dir/s3.json <<END
{"identities": [{"name": "mesh", "actions": ["Admin", "Read", "Write", "List", "Tagging"],
  "credentials": [{"accessKey": "mesh", "secretKey": "$(cat $dir/password)"}]}]}
END
  supervise s3 root "$WEED" server -dir=/srv/s3 -ip=127.0.0.1 -master.telemetry=false -master.volumeSizeLimitMB=1024 \
    -volume.max=32 -s3 -s3.ip.bind="$ADDRESS" -s3.port=8333 -s3.port.iceberg=0 -s3.config=$dir/s3.json
}

start_etcd() {
  supervise etcd root etcd --name="$name" --data-dir=/srv/etcd --logger=zap --log-level=warn \
    --heartbeat-interval=250 --election-timeout=2500 \
    --listen-client-urls="http://$ADDRESS:2379" --advertise-client-urls="http://$ADDRESS:2379" \
    --listen-peer-urls="http://$ADDRESS:2380" --initial-advertise-peer-urls="http://$ADDRESS:2380" \
    --initial-cluster="$(each 'NAME=http://ADDRESS:2380,' | sed 's/,$//')"
}

start_patroni() {
  private_dir /srv/patroni postgres
  # The lab's processes share a kernel, so a stale PID file can name an unrelated process after a reboot.
  rm -f /srv/patroni/data/postmaster.pid /srv/patroni/.s.PGSQL.*
  password=$(cat $dir/password)
  cat >/srv/patroni/create-database <<END
#!/bin/sh
psql -X -v ON_ERROR_STOP=1 "\$1" -c "CREATE ROLE mesh LOGIN PASSWORD '$password'" -c "CREATE DATABASE mesh OWNER mesh"
END
  chmod 755 /srv/patroni/create-database
  cat >/srv/patroni/patroni.yml <<END
scope: lab
name: $name
restapi: {listen: "$ADDRESS:8008", connect_address: "$ADDRESS:8008"}
etcd3: {hosts: [$(each '"ADDRESS:2379", ')]}
watchdog: {mode: "off"}
bootstrap:
  dcs: {ttl: 20, loop_wait: 2, retry_timeout: 9, synchronous_mode: true, synchronous_mode_strict: true,
    postgresql: {use_pg_rewind: true, parameters: {max_connections: 200}}}
  initdb: [data-checksums, {encoding: UTF8}]
  post_bootstrap: /srv/patroni/create-database
postgresql:
  listen: "$ADDRESS:6432"
  connect_address: "$ADDRESS:6432"
  data_dir: /srv/patroni/data
  pgpass: /srv/patroni/pgpass
  bin_dir: $(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
  use_unix_socket: true
  basebackup: {checkpoint: fast}
  authentication:
    superuser: {username: postgres, password: "super-$password"}
    replication: {username: replicator, password: "super-$password"}
  pg_hba: [local all all peer, hostssl all all all scram-sha-256, hostssl replication all all scram-sha-256]
  parameters:
    unix_socket_directories: /srv/patroni
    ssl: "on"
    ssl_cert_file: $dir/server.pem
    ssl_key_file: /srv/patroni/server.key
    wal_sender_timeout: 10s
    wal_keep_size: 1GB
END
  supervise patroni postgres env HOME=/srv/patroni /usr/bin/python3 /usr/bin/patroni /srv/patroni/patroni.yml
}

start_rabbitmq() {
  home=/srv/rabbitmq
  private_dir $home rabbitmq
  install -m 400 -o rabbitmq $dir/password $home/.erlang.cookie
  echo '[rabbitmq_management].' >$home/plugins
  cat >$home/rabbitmq.conf <<END
listeners.tcp = none
listeners.ssl.1 = $ADDRESS:5671
ssl_options.certfile = $dir/server.pem
ssl_options.keyfile = $home/server.key
ssl_options.cacertfile = $dir/ca.pem
ssl_options.verify = verify_none
management.ssl.ip = $ADDRESS
management.ssl.port = 15671
management.ssl.certfile = $dir/server.pem
management.ssl.keyfile = $home/server.key
default_user = admin
default_pass = $(cat $dir/password)
cluster_formation.peer_discovery_backend = classic_config
$(each 'cluster_formation.classic_config.nodes.NAME = rabbit@NAME\n')
cluster_partition_handling = pause_minority
net_ticktime = 10
consumer_timeout = 86400000
log.console = true
log.file = false
END
  supervise rabbitmq rabbitmq env HOME=$home RABBITMQ_CONF_ENV_FILE=/dev/null RABBITMQ_CONFIG_FILE=$home/rabbitmq.conf \
    RABBITMQ_ENABLED_PLUGINS_FILE=$home/plugins RABBITMQ_MNESIA_BASE=$home/data RABBITMQ_LOG_BASE=$home/log \
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS='+sbwt none +sbwtdcpu none +sbwtdio none' /usr/lib/rabbitmq/bin/rabbitmq-server
}

cd /
if [ "$name" = git ]; then
  start_s3
else
  start_etcd
  start_patroni
  start_rabbitmq
fi

package postgrescluster

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/clusterstatus"
)

// privateDirectory is in the container, and belongs to the servers' account.
const (
	privateDirectory = "/tmp/cluster"
	memberPair       = privateDirectory + "/member.pem"
	memberCA         = privateDirectory + "/member-ca.pem"
	serverPair       = privateDirectory + "/server.pem"
	serverCA         = privateDirectory + "/server-ca.pem"
	patroniConfig    = privateDirectory + "/patroni.yml"
	patroniScript    = privateDirectory + "/start_patroni.py"
)

//go:embed start_patroni.py
var startPatroni []byte

const scope = "mesh"

type object = map[string]any

// patroni runs a member's Patroni, which runs PostgreSQL.
type patroni struct {
	process
	client
	self           node
	directory      string
	maxConnections int
	retiring       bool // as in its configuration
}

func (p *patroni) dataDirectory() string { return filepath.Join(p.directory, "data") }

func (p *patroni) hasData() bool {
	return files.Exists(filepath.Join(p.dataDirectory(), "PG_VERSION"))
}

// sharedConfig is the part of the configuration that Patroni reads only from etcd. A failover takes ttl and a few seconds; Patroni 3.2
// and later raise it to 20.
func (p *patroni) sharedConfig() object {
	return object{
		"ttl": 15, "loop_wait": 2, "retry_timeout": 6, "primary_start_timeout": 30,
		"synchronous_mode": true, "synchronous_mode_strict": true,
		"postgresql": object{"use_pg_rewind": true, "parameters": object{"max_connections": p.maxConnections, "wal_keep_size": "512MB"}},
	}
}

func (p *patroni) localConfig(founder bool) object {
	login := func(user string) object {
		return object{"username": user, "sslmode": "verify-ca", "sslrootcert": serverCA, "sslcert": memberPair, "sslkey": memberPair}
	}
	config := object{
		"scope": scope, "name": p.self.Name, "log": object{"level": "WARNING"}, "watchdog": object{"mode": "off"},
		"tags": object{"nosync": p.retiring},
		"restapi": object{
			"listen": hostPort("0.0.0.0", patroniPort), "connect_address": hostPort(p.self.Address, patroniPort),
			"certfile": memberPair, "keyfile": memberPair, "cafile": memberCA, "verify_client": "required",
		},
		"ctl": object{"certfile": memberPair, "keyfile": memberPair, "cacert": memberCA},
		// Only the member's own etcd, so that Patroni never waits for a dead one.
		"etcd3": object{
			"hosts": []string{hostPort(loopback, etcdPort)}, "use_proxies": true, "protocol": "https", "cacert": memberCA, "cert": memberPair, "key": memberPair,
		},
		"postgresql": object{
			"listen": hostPort("0.0.0.0", postgresPort), "connect_address": hostPort(p.self.Address, postgresPort),
			"data_dir": p.dataDirectory(), "pgpass": privateDirectory + "/pgpass", "use_unix_socket": true, "use_unix_socket_repl": true,
			"basebackup": object{"checkpoint": "fast"}, "authentication": object{"superuser": login("postgres"), "replication": login("replicator")},
			"pg_hba": []string{
				"local all all trust", "local replication all trust",
				"hostssl all postgres all cert map=members", "hostssl replication replicator all cert map=members", "hostssl all all all scram-sha-256",
			},
			"pg_ident": []string{"members postgres-cluster postgres", "members postgres-cluster replicator"},
			"parameters": object{
				"unix_socket_directories": privateDirectory, "dynamic_shared_memory_type": "sysv",
				"ssl": "on", "ssl_cert_file": serverPair, "ssl_key_file": serverPair, "ssl_ca_file": memberCA,
				"wal_sender_timeout": "10s", "wal_receiver_timeout": "10s", "wal_retrieve_retry_interval": "1s", "max_slot_wal_keep_size": "4GB",
				// Release the locks of the clients on a dead machine.
				"tcp_keepalives_idle": 5, "tcp_keepalives_interval": 3, "tcp_keepalives_count": 5,
			},
		},
	}
	if founder { // Patroni creates an empty database only with this section
		config["bootstrap"] = object{"dcs": p.sharedConfig(), "initdb": []any{"data-checksums", object{"encoding": "UTF8"}, object{"locale": "C.UTF-8"}}}
	}
	return config
}

// run starts Patroni, or tells it that the member retires or no longer does.
func (p *patroni) run(ctx context.Context, e *etcd, retiring bool) error {
	if p.running() && retiring == p.retiring {
		return nil
	}
	p.retiring = retiring
	local, _ := json.Marshal(p.localConfig(e.Founder)) // JSON is YAML
	if err := writePrivateFile(patroniConfig, local); err != nil || p.running() {
		p.signal(syscall.SIGHUP)
		return err
	}
	// Each member applies a changed setting as its deploy restarts it. The write also brings its etcd up to date.
	shared, _ := json.Marshal(p.sharedConfig())
	if err := e.request(ctx, "kv/put", map[string][]byte{"key": []byte("/service/" + scope + "/config"), "value": shared}, nil); err != nil {
		return fmt.Errorf("store Patroni's configuration: %w", err)
	}
	return p.start("/usr/bin/python3", patroniScript, patroniConfig)
}

func writePrivateFile(name string, content []byte) error {
	return errors.Join(os.WriteFile(name, content, 0o600), os.Chown(name, serverUID, serverUID))
}

func (p *patroni) request(ctx context.Context, path string, in, out any) error {
	return p.call(ctx, httpsURL(loopback, patroniPort)+path, in, out)
}

// Values of serverState.State.
const (
	stateRunning = "running"
	stateCopying = "creating replica"
)

// serverState is the response to GET /patroni.
type serverState struct {
	State, Role string
	Timeline    int
	Xlog        struct {
		Replayed int64 `json:"replayed_location"`
	}
	Replication []walSender
}

type walSender struct {
	Node      string `json:"application_name"`
	State     string `json:"state"`
	SyncState string `json:"sync_state"`
}

// observe returns PostgreSQL's state. If the member is the leader, it also returns its status.
func (p *patroni) observe(ctx context.Context) (server serverState, status clusterstatus.Status) {
	if !p.running() || p.request(ctx, "/patroni", nil, &server) != nil {
		return serverState{}, status
	}
	var cluster struct {
		Members []struct {
			Name, Role string
			Lag        any // a number or "unknown"
		}
	}
	isPrimary := server.State == stateRunning && (server.Role == "primary" || server.Role == "master")
	if !isPrimary || p.request(ctx, "/cluster", nil, &cluster) != nil {
		return server, status
	}
	for _, m := range cluster.Members {
		if m.Name == p.self.Name && m.Role == "leader" {
			status.Role, status.Timeline = clusterstatus.Leader, server.Timeline
		}
		if i := slices.IndexFunc(server.Replication, func(s walSender) bool { return s.Node == m.Name && s.State == "streaming" }); i >= 0 {
			lag, _ := m.Lag.(float64)
			synchronous := m.Role == "sync_standby" && server.Replication[i].SyncState == "sync"
			status.Replicas = append(status.Replicas, clusterstatus.Replica{Node: m.Name, Synchronous: synchronous, Lag: int64(lag)})
		}
	}
	return server, status
}

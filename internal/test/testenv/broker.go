package testenv

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/internal/install/foundation"
	"github.com/mesh-control/mesh/internal/pki"
)

// BrokerInfo holds a broker's addresses and administrator credentials.
type BrokerInfo struct {
	URL         string // amqps://user:password@host:port/
	AdminURL    string // management API, without credentials
	User        string
	Password    string
	Fingerprint string // fingerprint of the broker's TLS certificate
	Host        string // the broker's AMQP address, as host:port
	CA          string // PEM certificate of the CA that issued the broker's certificate
}

// Broker returns a RabbitMQ server shared by all tests in this binary. Tests must therefore use unique node
// and client names. To test queues with fixed names, use [CleanBroker]. To stop the server during a test, use
// [NewPrivateBroker].
func Broker(t testing.TB) BrokerInfo {
	t.Helper()
	shared := servers.broker.getOrStart(t, startBroker)
	shared.logOnFailure(t)
	return shared.BrokerInfo
}

// PrivateBroker is a RabbitMQ server that belongs to one test, which may stop and restart it.
type PrivateBroker struct {
	BrokerInfo
	config foundation.Broker

	mu     sync.Mutex
	server *process
}

// NewPrivateBroker starts a RabbitMQ server and stops it after the test.
func NewPrivateBroker(t testing.TB) *PrivateBroker {
	t.Helper()
	SkipShort(t)
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	broker, err := newBroker(ctx)
	if err == nil {
		t.Cleanup(broker.Kill)
		err = broker.start(ctx)
	}
	if err != nil {
		t.Fatalf("testenv: %v", err)
	}
	broker.logOnFailure(t)
	return broker
}

// logOnFailure logs the broker's output if the test fails.
func (b *PrivateBroker) logOnFailure(t testing.TB) {
	t.Cleanup(func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if t.Failed() && b.server != nil {
			t.Logf("broker output:\n%s", b.server.output)
		}
	})
}

// Kill stops the broker with SIGKILL. It does nothing if the broker is not running.
func (b *PrivateBroker) Kill() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.server != nil {
		b.server.kill()
		b.server = nil
	}
}

// SyncToDisk flushes the broker's metadata to disk; call it before Kill. RabbitMQ 3.10 takes several seconds
// to persist a new quorum queue. If the broker is killed sooner, that queue never confirms messages after the
// restart.
func (b *PrivateBroker) SyncToDisk(t testing.TB) {
	t.Helper()
	b.Control(t, "eval", "[ok = dets:sync(Table) || Table <- dets:all()].")
}

// Start restarts a killed broker with the same data and ports.
func (b *PrivateBroker) Start(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	if err := b.start(ctx); err != nil {
		t.Fatalf("testenv: %v", err)
	}
}

// WipeData deletes a killed broker's data, including its accounts. The next start recreates the
// administrator.
func (b *PrivateBroker) WipeData(t testing.TB) {
	t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.server != nil {
		t.Fatal("testenv: cannot wipe a running broker's data; call Kill first")
	}
	if err := os.RemoveAll(filepath.Join(b.config.Dir, "mnesia")); err != nil {
		t.Fatalf("testenv: %v", err)
	}
	if err := b.config.Init(t.Context()); err != nil {
		t.Fatalf("testenv: %v", err)
	}
}

// Control runs rabbitmqctl on the broker and returns its output. For example, "set_vm_memory_high_watermark",
// "absolute", "1" triggers a memory alarm.
func (b *PrivateBroker) Control(t testing.TB, args ...string) string {
	t.Helper()
	command, err := b.config.Control(append([]string{"--silent"}, args...)...)
	if err != nil {
		t.Fatalf("testenv: %v", err)
	}
	cmd, err := command.Cmd(t.Context())
	if err != nil {
		t.Fatalf("testenv: %v", err)
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("testenv: rabbitmqctl %v: %v: %s", args, err, out)
	}
	return string(out)
}

func (b *PrivateBroker) start(ctx context.Context) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.server != nil {
		return errors.New("start broker: already running")
	}
	command, err := b.config.Command()
	if err != nil {
		return err
	}
	env, err := fastStartEnvironment(b.config.Dir)
	if err != nil {
		return err
	}
	command.Env = append(command.Env, env...)
	// Stop the broker with SIGKILL, because a graceful shutdown takes seconds.
	server, err := servers.startProcess(command, syscall.SIGKILL)
	if err != nil {
		return err
	}
	b.server = server
	return server.waitReady(ctx, b.config.WaitReady)
}

func startBroker(ctx context.Context) (*PrivateBroker, error) {
	broker, err := newBroker(ctx)
	if err != nil {
		return nil, err
	}
	return broker, broker.start(ctx)
}

func newBroker(ctx context.Context) (*PrivateBroker, error) {
	dir, err := servers.tempDirInMemory("rabbitmq")
	if err != nil {
		return nil, err
	}
	free, err := reservePorts(4)
	if err != nil {
		return nil, err
	}
	ca, err := pki.NewCA("test mesh")
	if err != nil {
		return nil, err
	}
	cert, key, err := ca.Issue("broker", []string{"127.0.0.1", "localhost"})
	if err != nil {
		return nil, err
	}
	authority, _, err := ca.PEM()
	if err != nil {
		return nil, err
	}
	fingerprint, err := pki.FingerprintPEM(cert)
	if err != nil {
		return nil, err
	}
	config := foundation.Broker{
		Dir: dir, AMQPSPort: free[0], ManagementPort: free[1], DistPort: free[2], EPMDPort: free[3],
		CertPEM: cert, KeyPEM: key, AdminUser: "administrator", AdminPassword: "test",
		Settings: map[string]string{
			"vm_memory_high_watermark.absolute": "6GB", // a test with 1,000 nodes comes close to this
			"disk_free_limit.absolute":          "50MB",
			"collect_statistics_interval":       "5000", // maximum lag of the management API, in milliseconds
			"management.rates_mode":             "none",
		},
	}
	if err := config.Init(ctx); err != nil {
		return nil, err
	}
	return &PrivateBroker{config: config, BrokerInfo: BrokerInfo{
		URL:      config.URL(config.AdminUser, config.AdminPassword),
		AdminURL: config.ManagementURL(), User: config.AdminUser, Password: config.AdminPassword,
		Fingerprint: fingerprint, CA: string(authority), Host: "127.0.0.1:" + strconv.Itoa(free[0]),
	}}, nil
}

package streams

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/subtle"
	"embed"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

// Limits on the streams that one controller relays, including those that wait for their host.
const (
	maxStreams            = 256
	maxStreamsPerOperator = 32
)

const defaultRecheckInterval = 20 * time.Second

// Config tells hosts how to reach this controller.
type Config struct {
	Mesh        string
	Address     string // host:port; empty disables streams
	Fingerprint string // of the CA that issued the controller's certificate
	// Key signs SSH certificates. It must be the key that signs declarations, which hosts tell their VMs to trust.
	Key ed25519.PrivateKey
	// PlanCopy locates the files of a `mesh cp`, and Points saves those that it may replace.
	PlanCopy func(context.Context, pgx.Tx, api.TunnelCopyIn) (api.BackupPart, command.TunnelGrant, error)
	Points   restorepoint.Service
	// RecheckInterval is how often the token and permission of each stream are checked. 0 means 20 seconds.
	RecheckInterval time.Duration
	FindDatabase    DatabaseFinder
	Past            PastPlanner
}

// Streams holds the streams of one controller process.
type Streams struct {
	config Config
	host   *extension.Context

	mu      sync.Mutex
	streams map[*session]bool
	stopped bool
	open    sync.WaitGroup // counts streams
}

// New returns the extension's state. The controller must register [Streams.Extension] and serve [Streams.Handler].
func New(config Config) *Streams {
	config.RecheckInterval = cmp.Or(config.RecheckInterval, defaultRecheckInterval)
	return &Streams{config: config, streams: map[*session]bool{}}
}

// Extension returns the extension to register with the controller.
func (t *Streams) Extension() extension.Extension {
	return extension.Extension{
		Name:         "tunnels",
		Requires:     []string{"inventory", "commands", "iam"},
		CommandKinds: []command.Kind{command.TunnelExec, command.TunnelCopy, command.TunnelForward, command.TunnelDatabase, command.TunnelSSH},
		Migrations:   extension.Migrations(migrationFiles, "tunnels"),
		Section:      t.declareAuthority,
		Catalog: extension.Catalog{Actions: []string{
			api.TunnelDatabase.Action, api.TunnelExport.Action, api.TunnelImport.Action,
			api.TunnelExec.Action, api.TunnelCopy.Action, api.TunnelForward.Action, api.TunnelSSH.Action, api.TunnelSSHNode.Action, api.NodeSSHAccess.Action,
		}},
		API: func(host *extension.Context) []extension.Method {
			t.host = host
			return slices.Concat(t.apiMethods(), t.databaseMethods(), t.vmMethods(), t.nodeMethods())
		},
		Stop: t.stop,
	}
}

// stop waits for the streams, which end when the controller starts to shut down, to publish their events.
func (t *Streams) stop(ctx context.Context) error {
	t.mu.Lock()
	t.stopped = true
	t.mu.Unlock()
	done := make(chan struct{})
	go func() {
		t.open.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("close streams: %w", ctx.Err())
	}
}

// admit counts a stream against the limits and makes its ticket valid. It is idempotent, because an API handler may be
// retried.
func (t *Streams) admit(s *session) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	own := 0
	for other := range t.streams {
		if other.operator == s.operator {
			own++
		}
	}
	switch {
	case t.streams[s]:
		return nil
	case t.stopped:
		return &api.Error{Code: api.CodeUnavailable, Message: "the controller is stopping", Later: true}
	case own >= maxStreamsPerOperator:
		return &api.Error{Code: api.CodeBlocked, Message: fmt.Sprintf("%s already has %d open streams, which is the limit", s.operator, own), Remedy: closeOne}
	case len(t.streams) >= maxStreams:
		return &api.Error{Code: api.CodeBlocked, Message: fmt.Sprintf("the controller already has %d open streams, which is the limit", maxStreams), Remedy: closeOne}
	}
	t.streams[s] = true
	t.open.Add(1)
	return nil
}

const closeOne = "end a mesh exec, mesh ssh or mesh port-forward, and try again"

func (t *Streams) release(s *session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.streams[s] {
		delete(t.streams, s)
		t.open.Done()
	}
}

// redeem returns the stream that a ticket was issued for, or nil. It succeeds once for each ticket.
func (t *Streams) redeem(ticket string) *session {
	t.mu.Lock()
	defer t.mu.Unlock()
	for s := range t.streams {
		if !s.redeemed && subtle.ConstantTimeCompare([]byte(ticket), []byte(s.ticket)) == 1 {
			s.redeemed = true
			return s
		}
	}
	return nil
}

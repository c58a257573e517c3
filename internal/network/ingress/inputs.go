package ingress

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// snapshot is an immutable view of the inputs. Requests read it without a lock.
type snapshot struct {
	hasTable     bool
	routes       routes
	certificates certificates
	passwords    map[string]control.Password // by ID
	conditions   conditions
	signInRoutes map[string]*route // by the ID of a forward authentication
	peers        *peers
	thumbprint   string
	summary      control.Summary
	superseded   chan struct{} // closed when there is a newer snapshot
}

// inputs turns the input files into snapshots. If a file cannot be loaded, its previous content stays in use.
type inputs struct {
	files      control.Client
	log        *slog.Logger
	timeouts   timeouts
	statistics *statistics
	current    atomic.Pointer[snapshot]
	attempts   map[string]loadAttempt // by file name; used only by reloadChanged

	mu         sync.Mutex
	meshRoutes []control.MeshRoute
	backends   []*backend
	retired    []*backend
}

// loadAttempt is the latest attempt to load a file.
type loadAttempt struct {
	modified time.Time
	failed   bool
}

func newInputs(config Config) *inputs {
	in := &inputs{files: control.Client{Dir: config.Dir}, log: config.Log, timeouts: config.timeouts, attempts: map[string]loadAttempt{}}
	in.statistics = newStatistics(config.timeouts)
	in.current.Store(&snapshot{peers: &peers{}, superseded: make(chan struct{})})
	return in
}

func (in *inputs) reloadTable() error {
	in.mu.Lock()
	defer in.mu.Unlock()
	table, err := in.files.Table()
	if err != nil {
		return err
	}
	next := *in.current.Load()
	if next.peers, err = next.peers.updated(table, in.timeouts.peer); err != nil {
		return err
	}
	next.certificates, next.thumbprint = indexCertificates(table.Certificates, in.log), table.ACMEThumbprint
	next.summary = control.Summary{Version: table.Version, Superseded: table.Superseded}
	next.passwords = make(map[string]control.Password, len(table.Passwords))
	for _, p := range table.Passwords {
		next.passwords[p.ID] = p
	}
	next.conditions = indexConditions(table.Conditions, in.log)
	in.meshRoutes, next.hasTable = table.Routes, true
	in.publish(next)
	return nil
}

func (in *inputs) reloadBackends() error {
	in.mu.Lock()
	defer in.mu.Unlock()
	specs, err := in.files.Backends()
	if err != nil {
		return err
	}
	replaced := make(map[string]*backend, len(in.backends))
	for _, b := range in.backends {
		replaced[b.ID] = b
	}
	in.backends = nil
	for _, spec := range specs {
		b := replaced[spec.ID]
		if b != nil && reflect.DeepEqual(b.Backend, spec) {
			delete(replaced, spec.ID)
		} else {
			previous := b
			b = newBackend(spec, in.timeouts)
			if previous != nil && previous.Container == spec.Container {
				b.wasListed.Store(previous.wasListed.Load())
			}
			if previous != nil && spec.Container == "" { // as in a held backend
				b.historyID = previous.historyID
			}
		}
		in.backends = append(in.backends, b)
	}
	in.statistics.track(in.backends)
	// Publish first, so that a request that a retired backend refuses finds the successor.
	in.publish(*in.current.Load())
	in.retired = slices.DeleteFunc(in.retired, func(b *backend) bool { return b.drained.Err() != nil })
	for _, b := range replaced {
		b.retire(in.timeouts.drain)
		in.retired = append(in.retired, b)
	}
	return nil
}

func (in *inputs) publish(next snapshot) {
	next.routes, next.superseded = buildRoutes(in.meshRoutes, in.backends, next.conditions), make(chan struct{})
	next.signInRoutes = next.routes.findSignInRoutes(next.conditions)
	close(in.current.Swap(&next).superseded)
}

// awaitDrained waits for the retired backends with the given ID.
func (in *inputs) awaitDrained(id string) {
	in.mu.Lock()
	retired := slices.Clone(in.retired)
	in.mu.Unlock()
	for _, b := range retired {
		if b.ID == id {
			<-b.drained.Done()
		}
	}
}

// poll picks up the changes of a host that was killed between writing a file and announcing it.
func (in *inputs) poll(ctx context.Context) {
	for ticks := time.Tick(time.Second); ; {
		select {
		case <-ctx.Done():
			return
		case <-ticks:
			in.reloadChanged()
		}
	}
}

// reloadChanged loads the files that have changed or failed to load. It logs one failure for each version of a file.
func (in *inputs) reloadChanged() {
	for name, reload := range map[string]func() error{control.TableFile: in.reloadTable, control.BackendsFile: in.reloadBackends} {
		info, err := os.Stat(filepath.Join(in.files.Dir, name))
		if err != nil {
			continue
		}
		changed := !info.ModTime().Equal(in.attempts[name].modified)
		if !changed && !in.attempts[name].failed {
			continue
		}
		err = reload()
		in.attempts[name] = loadAttempt{modified: info.ModTime(), failed: err != nil}
		if err != nil && changed {
			in.log.Error("failed to load an input file", "file", name, "error", err)
		}
	}
}

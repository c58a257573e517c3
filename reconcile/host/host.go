package host

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/lock"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// Host is one node's reconciler. Make it with [Open], run it with [Host.Run], or take single
// steps with [Host.Accept] and [Host.Converge].
type Host struct {
	cfg        Config
	layout     Layout
	log        *slog.Logger
	identity   Identity
	lock       *os.File
	engine     *engine.Engine // nil without one
	supervisor *services.Supervisor
	owned      *ownership
	releases   *releaseStore
	adopted    *adoptedVolumes
	store      *store
	prober     *prober
	web        *http.Client
	due        chan struct{} // a declaration came, or the engine: converge, however the last pass ended
	wake       chan struct{} // something on the machine has changed
	tell       chan struct{} // something a report shows has changed
	turn       chan struct{} // holds one while somebody changes the machine: a pass, or a command

	broker    atomic.Pointer[bus.Conn] // nil before Run, and without an account
	running   atomic.Bool              // by Run, so that another program may follow
	passed    atomic.Bool              // a pass has ended
	reported  atomic.Bool              // the broker took a report since
	leaving   atomic.Bool              // to start anew
	accepting sync.Mutex               // declarations come from the broker and from local commands

	prefetching  prefetching
	secrets      redactor
	users        sync.Map // cache of lookupUser
	waitingSince sync.Map // resource id to the start of its health wait

	mu          sync.Mutex
	state       state
	declaration *schema.Declaration
	interrupt   context.CancelFunc // ends the waits of the running pass; may be nil
	volumes     []schema.Volume    // nil if unknown
	failures    map[string]failure
	statuses    []schema.ResourceStatus
	health      map[string]healthMark
	restarts    map[string]restartMark
	// misdescribed is the last complaint about what the operator says of devices; "" is none.
	misdescribed string
}

// ErrRunning says that another host works on the same state directory.
var ErrRunning = errors.New("a host is already running here")

// Open prepares a host on its state directory, which it locks, and takes over what an earlier
// one left running.
func Open(cfg Config, layout Layout, log *slog.Logger) (*Host, error) {
	if err := cfg.check(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(layout.State, 0o700); err != nil {
		return nil, fmt.Errorf("open state: %w", err)
	}
	held, err := lock.Exclusive(layout.state("lock"))
	if errors.Is(err, lock.ErrHeld) {
		err = fmt.Errorf("lock %s: %w", layout.State, ErrRunning)
	}
	if err != nil {
		return nil, fmt.Errorf("open state: %w", err)
	}
	h := &Host{
		cfg: cfg, layout: layout, log: log, lock: held, owned: openOwnership(layout), adopted: openAdoptedVolumes(layout),
		web: &http.Client{Transport: registry.IdleTimeout(http.DefaultTransport.(*http.Transport).Clone(), registry.DefaultIdle)},
		due: make(chan struct{}, 1), wake: make(chan struct{}, 1), tell: make(chan struct{}, 1), turn: make(chan struct{}, 1),
		failures: map[string]failure{}, health: map[string]healthMark{}, restarts: map[string]restartMark{},
	}
	if err := h.load(); err != nil {
		held.Close()
		return nil, err
	}
	return h, nil
}

func (h *Host) load() error {
	err := keepIdentity(h.layout)
	if err != nil {
		return err
	}
	if h.identity, err = LoadIdentity(h.layout); err != nil {
		return err
	}
	if err := os.RemoveAll(h.layout.state(stagingDirectory)); err != nil {
		return err
	}
	if h.state, err = loadState(h.layout); err != nil {
		h.log.Warn("the state cache is damaged; it is made anew from what is there", "error", err)
	}
	if h.declaration, err = loadDeclaration(h.layout); err != nil {
		h.log.Warn("the last declaration is damaged; nothing is changed until the next arrives", "error", err)
	}
	if d := h.declaration; d != nil && (d.Epoch > h.state.Epoch || d.Epoch == h.state.Epoch && d.Generation > h.state.Seen) {
		h.state.told(d.Epoch, d.Generation)
	}
	if h.cfg.Epoch > h.state.Epoch {
		h.state.told(h.cfg.Epoch, 0)
	}
	if h.releases, err = openReleases(h.layout, h.state.TracksReleases); err != nil {
		return err
	}
	h.state.TracksReleases = true
	h.learnSecrets()
	if h.cfg.Engine != "" {
		if h.engine, err = engine.Open(h.cfg.Engine); err != nil {
			return err
		}
	}
	h.prober = newProber(h.engine)
	if h.supervisor, err = services.Open(services.Config{
		State: h.layout.State, Root: h.layout.Root, Log: h.log, Changed: h.stir,
		Held: func() { h.at(PointHeld) }, Recorded: func() { h.at(PointRecorded) },
	}); err != nil {
		return err
	}
	if h.store, err = openStore(h.cfg.ProxyAddress(), h.engine != nil, h.identity.Sealing, h.log); err != nil {
		h.supervisor.Close()
		return err
	}
	return nil
}

// Close lets go of everything. What the host made runs on.
func (h *Host) Close() {
	h.supervisor.Close()
	h.store.close()
	if h.store.proxy != nil {
		_ = h.store.proxy.Close()
	}
	if h.engine != nil {
		_ = h.engine.Close()
	}
	h.web.CloseIdleConnections()
	h.prober.web.CloseIdleConnections()
	h.lock.Close()
}

// stir asks for a look and a report.
func (h *Host) stir() {
	nudge(h.wake)
	nudge(h.tell)
}

func nudge(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// remembered is the state as it is now.
func (h *Host) remembered() state {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.state.clone()
}

// remember changes the state and keeps it on disk.
func (h *Host) remember(change func(*state)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	change(&h.state)
	if err := files.WriteJSON(h.layout.state(stateFile), h.state); err != nil {
		h.log.Error("write state", "error", err)
	}
}

func (h *Host) target() *schema.Declaration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.declaration
}

// Accept verifies a declaration and makes it the target, on disk before it returns. It does
// not apply it: see [Host.Converge]. [ErrOld] and [ErrRefused] say why it was not accepted.
func (h *Host) Accept(name string, data []byte) error {
	h.accepting.Lock()
	defer h.accepting.Unlock()
	d, err := h.verifier().Verify(name, data)
	switch {
	case errors.Is(err, ErrOld):
		h.log.Info("an older declaration is passed over", "generation", d.Generation, "error", err)
		return err
	case err != nil:
		h.log.Error("a declaration is refused", "error", err)
		h.remember(func(s *state) { s.Refused, s.RefusedCause = claimedGeneration(data), err.Error() })
		nudge(h.tell)
		return err
	}
	if err := saveDeclaration(h.layout, d); err != nil {
		return fmt.Errorf("keep declaration: %w", err)
	}
	h.at(PointAccepted)
	h.remember(func(s *state) {
		h.declaration = &d
		if !s.isCurrent(d) {
			s.told(d.Epoch, d.Generation)
			h.supersede()
		}
	})
	h.log.Info("declaration accepted", "node", d.Node, "generation", d.Generation, "epoch", d.Epoch)
	nudge(h.due)
	nudge(h.tell)
	return nil
}

func (h *Host) verifier() Verifier {
	s := h.remembered()
	v := Verifier{Node: h.cfg.Node, Key: ed25519.PublicKey(h.cfg.DeclarationKey), Epoch: s.Epoch, Generation: s.Seen}
	if current := h.target(); current != nil && current.Generation == s.Seen && current.Epoch == s.Epoch {
		v.Hash = current.Hash
	}
	return v
}

// claimedGeneration is which generation a refused declaration says it is; 1 when it does not
// even say that. Nothing but the report of the refusal depends on it.
func claimedGeneration(data []byte) int64 {
	var claimed struct {
		Generation int64 `json:"generation"`
	}
	_ = json.Unmarshal(data, &claimed)
	return max(claimed.Generation, 1)
}

// Plan says what [Host.Converge] would do now.
func (h *Host) Plan(ctx context.Context) ([]Step, error) {
	d := h.target()
	if d == nil {
		return nil, nil
	}
	p, err := h.prepare(ctx, *d)
	return p.steps, err
}

// PlanFor says what accepting a declaration would lead to.
func (h *Host) PlanFor(ctx context.Context, name string, data []byte) ([]Step, error) {
	d, err := h.verifier().Verify(name, data)
	if err != nil {
		return nil, err
	}
	p, err := h.prepare(ctx, d)
	return p.steps, err
}

// Run converges whenever something changes, and follows the broker, until ctx ends. What the
// host made runs on.
func (h *Host) Run(ctx context.Context) error {
	var parts sync.WaitGroup
	defer parts.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	h.running.Store(h.cfg.Succession)
	defer h.running.Store(false)
	parts.Go(func() { h.store.serve(ctx) })
	parts.Go(func() { h.followEngine(ctx) })
	control, err := h.serveControl()
	if err != nil {
		return err
	}
	defer control()
	if h.cfg.Broker != nil {
		parts.Go(func() { h.followBroker(ctx) })
	}
	h.log.Info("host started", "node", h.cfg.Node, "state", h.layout.State, "version", h.cfg.Version)
	return h.loop(ctx)
}

// The pauses after passes that failed.
const (
	firstRetry = 3 * time.Second
	maxRetry   = time.Minute
)

func (h *Host) loop(ctx context.Context) error {
	retry := firstRetry
	var tidy tidying
	defer h.prefetching.stop(nil)
	for ctx.Err() == nil {
		if h.leaving.Load() {
			return ErrSucceeded
		}
		d := h.target()
		h.prefetching.stop(d)
		outcome, _, err := h.Converge(ctx)
		if errors.Is(err, ErrSucceeded) {
			return err
		}
		if err == nil {
			h.prefetching.begin(ctx, h, d)
			h.passed.Store(true)
			if h.cfg.Broker == nil {
				h.reportedIn()
			}
		}
		if err != nil && ctx.Err() == nil {
			h.log.Warn("pass broken off", "error", err)
		}
		h.supervisor.TrimLogs()
		tidy.after(ctx, h, outcome)
		switch {
		case err == nil && outcome != OutcomeFailed:
			h.rest(ctx, surveyEvery, false)
			retry = firstRetry
		case h.rest(ctx, retry, true):
			retry = firstRetry
		default:
			retry = min(2*retry, maxRetry)
		}
	}
	return nil
}

// rest waits until the next pass, and says whether one is due before the pause is over. After a
// pass that failed, a change on the machine is reported and no reason for another: trying to
// start what cannot start changes the machine too, and one would follow the other without end.
func (h *Host) rest(ctx context.Context, pause time.Duration, failed bool) (due bool) {
	over := time.After(pause)
	for {
		select {
		case <-ctx.Done():
			return false
		case <-over:
			return false
		case <-h.due:
			settle(ctx)
			return true
		case <-h.wake:
			settle(ctx)
			if !failed {
				return false
			}
			h.surveyTarget(ctx)
		}
	}
}

// settle lets a burst of events become one pass.
func settle(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(100 * time.Millisecond):
	}
}

// followEngine asks for a look whenever a container of ours starts or ends.
func (h *Host) followEngine(ctx context.Context) {
	if h.engine == nil {
		return
	}
	for ctx.Err() == nil {
		err := h.engine.Events(ctx, h.labels(), h.stir)
		if ctx.Err() != nil {
			return
		}
		h.log.Debug("engine events ended", "error", err)
		nudge(h.due)
		select {
		case <-ctx.Done():
		case <-time.After(2 * time.Second):
		}
	}
}

// Serve lets the engine pull through this host until ctx ends. Run does it by itself.
func (h *Host) Serve(ctx context.Context) { h.store.serve(ctx) }

// Look surveys the node once and reports, without changing anything.
func (h *Host) Look(ctx context.Context) schema.Report {
	h.surveyTarget(ctx)
	return h.Report(ctx)
}

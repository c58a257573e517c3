package catalogue

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/mesh-control/mesh/catalogue/source"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/schema"
)

// Config configures a [Service]. Zero fields use their defaults.
type Config struct {
	Poll         time.Duration // poll interval, with 10% jitter; default 60s, minimum 1s
	MaxBackoff   time.Duration // longest delay between retries; default 10m, minimum Poll
	AskTimeout   time.Duration // timeout of one ls-remote; default 30s
	FetchTimeout time.Duration // timeout to fetch and parse one commit; default 10m
	Asks         int           // maximum concurrent ls-remotes; default 64
	Fetches      int           // maximum concurrent fetches; default 2, as each holds a commit in memory
	// Source configures the git client.
	Source source.Config
	// Key decrypts repository secrets; see [LoadKey]. If it is unset, a temporary key is generated in memory.
	Key Key
	// HooksURL is the URL to which forges such as GitHub send webhooks; see [Service.Hooks]. If the external
	// hostname is unknown, HooksURL is just [HooksPath]. Empty means that this instance does not serve
	// webhooks.
	HooksURL string
	// GitServer describes the git server that runs beside this instance, if any.
	GitServer GitServer
	// PredictProcesses returns a module's resources with those of its Procfile, for the plan of a ref. It is a field because the
	// controller links this package, and must not link the parsers of projects. If it is nil, plans leave Procfiles to the build.
	PredictProcesses func(module *schema.Module, procfile, packageJSON string) (resources []schema.Resource, known bool, err error)

	Registry prometheus.Registerer
	Log      *slog.Logger
}

func (c Config) withDefaults() Config {
	set := func(d *time.Duration, value time.Duration) {
		if *d == 0 {
			*d = value
		}
	}
	set(&c.Poll, time.Minute)
	c.Poll = max(c.Poll, time.Second)
	set(&c.MaxBackoff, 10*time.Minute)
	c.MaxBackoff = max(c.MaxBackoff, c.Poll)
	set(&c.AskTimeout, 30*time.Second)
	set(&c.FetchTimeout, 10*time.Minute)
	if c.Asks == 0 {
		c.Asks = 64
	}
	if c.Fetches == 0 {
		c.Fetches = 2
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Source.Registry == nil {
		c.Source.Registry = c.Registry
	}
	return c
}

// Service polls repositories and records their modules. Create one with [New].
type Service struct {
	config  Config
	pool    *store.Pool
	git     *source.Client
	metrics *metrics
	log     *slog.Logger
	// Healthy, new and failing repositories have separate concurrency limits, so that no group delays
	// another.
	healthy, fresh, failing gitLimits
	hooks                   *webhookState
	leading                 atomic.Bool
	connected               atomic.Bool
	snapshots               snapshotCache
}

// gitLimits holds the semaphores that limit concurrent git operations.
type gitLimits struct{ lsRemote, fetch chan struct{} }

func newGitLimits(lsRemotes, fetches int) gitLimits {
	return gitLimits{lsRemote: make(chan struct{}, lsRemotes), fetch: make(chan struct{}, fetches)}
}

// New creates a service. The caller must have run [Migrate] on the database.
func New(pool *store.Pool, config Config) (*Service, error) {
	config = config.withDefaults()
	if config.Key.Fingerprint == "" {
		var err error
		if config.Key, err = NewKey(); err != nil {
			return nil, err
		}
	}
	git, err := source.New(config.Source)
	if err != nil {
		return nil, fmt.Errorf("create git client: %w", err)
	}
	return &Service{
		config: config, pool: pool, git: git, log: config.Log,
		metrics: newMetrics(config.Registry),
		hooks:   newWebhookState(),
		healthy: newGitLimits(config.Asks, config.Fetches),
		fresh:   newGitLimits(max(config.Asks/4, 1), max(config.Fetches/2, 1)),
		failing: newGitLimits(max(config.Asks/4, 1), max(config.Fetches/2, 1)),
	}, nil
}

// gitLimitsFor returns the limits on concurrent git operations that apply to r. Healthy, new and failing
// repositories each have their own limits.
func (s *Service) gitLimitsFor(r repository) *gitLimits {
	switch r.State {
	case StateOK:
		return &s.healthy
	case stateNew:
		return &s.fresh
	}
	return &s.failing
}

// Leading reports whether this instance is the leader, which polls the repositories.
func (s *Service) Leading() bool { return s.leading.Load() }

// Connected reports whether this instance is connected to the database, as leader or standby.
func (s *Service) Connected() bool { return s.connected.Load() }

// Backoff limits for reconnecting to the database.
const (
	minReconnectDelay = 200 * time.Millisecond
	maxReconnectDelay = 15 * time.Second
)

// Run waits to become the leader among the catalogue instances, and then polls the repositories. It
// reconnects to the database after errors, and returns nil once ctx is cancelled.
func (s *Service) Run(ctx context.Context) error {
	defer s.git.Close()
	var flusher sync.WaitGroup
	defer flusher.Wait()
	flusher.Go(func() { s.flushWebhookStateLoop(ctx) })
	pause := minReconnectDelay
	for {
		start := time.Now()
		err := s.runAsLeader(ctx)
		s.leading.Store(false)
		s.connected.Store(false)
		if ctx.Err() != nil {
			return nil
		}
		if time.Since(start) > maxReconnectDelay {
			pause = minReconnectDelay
		}
		s.log.Warn("lost database connection; reconnecting", "error", err, "pause", pause.String())
		if !backoff.Sleep(ctx, pause) {
			return nil
		}
		pause = min(pause*2, maxReconnectDelay)
	}
}

// runAsLeader acquires the leader lock and polls repositories until the database connection fails or ctx is
// cancelled.
//
// One connection both holds the lock and receives PostgreSQL notifications. An instance therefore cannot stay
// leader after it stops receiving notifications.
func (s *Service) runAsLeader(ctx context.Context) error {
	pooled, err := s.pool.Acquire(ctx)
	if err != nil {
		return fmt.Errorf("connect to database: %w", err)
	}
	conn := pooled.Hijack()
	defer closeConn(conn)
	s.connected.Store(true)
	if _, err := conn.Exec(ctx, `LISTEN catalogue`); err != nil {
		return fmt.Errorf("listen for PostgreSQL notifications: %w", err)
	}
	if err := s.acquireLeadership(ctx, conn, max(s.config.Poll, time.Minute)); err != nil {
		return err
	}
	s.leading.Store(true)
	s.log.Info("became leader")
	if err := errors.Join(s.pruneEventsAndWebhookCounts(ctx), s.pruneExpiredCatalogueInstances(ctx)); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var loops sync.WaitGroup
	defer loops.Wait()
	defer cancel()
	pollers := &pollerSet{service: s, loops: &loops, byID: map[int64]*poller{}}
	pollers.watcher = newWatcher(s.log, pollers.wakePoller)
	loops.Go(func() { pollers.watcher.run(ctx) })
	refs := refReader{service: s, wake: make(chan struct{}, 1)}
	loops.Go(func() { refs.run(ctx) })
	var lastHeartbeat, lastSync time.Time
	for {
		// Reload the repository list periodically, in case a PostgreSQL notification was lost.
		if time.Since(lastSync) >= s.config.Poll {
			if err := errors.Join(pollers.syncPollers(ctx), s.shareSecretsWithNewRecipients(ctx)); err != nil {
				return err
			}
			refs.trigger()
			lastSync = time.Now()
		}
		if time.Since(lastHeartbeat) >= s.config.Poll/2 {
			if err := s.recordHeartbeat(ctx); err != nil {
				return err
			}
			lastHeartbeat = time.Now()
		}
		payload, err := waitForNotification(ctx, conn, s.config.Poll-time.Since(lastSync))
		if err != nil {
			return err
		}
		if id, ok := strings.CutPrefix(payload, "refresh "); ok {
			err = pollers.refreshRepository(ctx, id)
		} else if payload == "read" {
			refs.trigger()
		} else if payload != "" {
			lastSync = time.Time{}
		}
		if err != nil {
			return err
		}
	}
}

// waitForNotification returns the payload of the next notification. On timeout it pings the connection and
// returns "".
func waitForNotification(ctx context.Context, conn *pgx.Conn, timeout time.Duration) (string, error) {
	wait, stop := context.WithTimeout(ctx, max(timeout, 0))
	defer stop()
	notification, err := conn.WaitForNotification(wait)
	switch {
	case ctx.Err() != nil:
		return "", ctx.Err()
	case err == nil:
		return notification.Payload, nil
	case wait.Err() != nil:
		err = conn.Ping(ctx)
	}
	if err != nil {
		return "", fmt.Errorf("wait for PostgreSQL notification: %w", err)
	}
	return "", nil
}

func closeConn(conn *pgx.Conn) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = conn.Close(ctx) // the server releases the locks even if closing fails
}

// pollerSet manages one poller per repository.
type pollerSet struct {
	service *Service
	loops   *sync.WaitGroup
	watcher *watcher
	mu      sync.Mutex
	byID    map[int64]*poller
}

// poller controls one repository's poll loop. wake buffers at most one request to poll immediately.
type poller struct {
	id      int64
	wake    chan struct{}
	stop    context.CancelFunc
	watch   string
	refresh time.Time
}

func (p *poller) triggerPoll() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// syncPollers starts and stops pollers to match catalogue.repositories.
func (c *pollerSet) syncPollers(ctx context.Context) error {
	list, err := c.service.loadRepositories(ctx)
	if err != nil {
		return err
	}
	c.service.metrics.updateRepositoryGauges(list)
	c.service.pruneSnapshots(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	wanted := map[int64]bool{}
	for _, r := range list {
		switch {
		case r.Removed:
			c.stopPoller(r.ID)
			if err := c.service.markRepositoryModulesRemoved(ctx, r); err != nil && !errors.Is(err, errRepositoryChanged) {
				c.service.log.Warn("failed to record repository removal", "repository", r.URL, "error", err)
			}
		case r.Suspended:
		default:
			wanted[r.ID] = true
			c.ensurePoller(ctx, r)
		}
	}
	for id := range c.byID {
		if !wanted[id] {
			c.stopPoller(id)
		}
	}
	return nil
}

// refreshRepository handles a PostgreSQL notification that requests an immediate poll of one repository. It
// ignores removed and suspended repositories.
func (c *pollerSet) refreshRepository(ctx context.Context, id string) error {
	number, err := strconv.ParseInt(id, 10, 64)
	if err != nil {
		return nil //nolint:nilerr // ignore a payload that is not a repository ID: Mesh did not send it
	}
	r, err := c.service.loadRepository(ctx, number)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil || r.Removed || r.Suspended {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ensurePoller(ctx, r)
	return nil
}

func (c *pollerSet) ensurePoller(ctx context.Context, r repository) {
	p := c.byID[r.ID]
	if p == nil {
		inner, stop := context.WithCancel(ctx)
		p = &poller{id: r.ID, wake: make(chan struct{}, 1), stop: stop, refresh: r.Refresh}
		c.byID[r.ID] = p
		c.loops.Go(func() { c.service.pollLoop(inner, p, c.watcher) })
	} else if r.Refresh.After(p.refresh) {
		p.refresh = r.Refresh
		p.triggerPoll()
	}
	if directory := directoryToWatch(r); directory != p.watch {
		p.watch = directory
		c.watcher.setDirectory(r.ID, directory)
	}
}

func (c *pollerSet) stopPoller(repositoryID int64) {
	if p := c.byID[repositoryID]; p != nil {
		p.stop()
		c.watcher.setDirectory(repositoryID, "")
		delete(c.byID, repositoryID)
	}
}

func (c *pollerSet) wakePoller(repositoryID int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.byID[repositoryID]; p != nil {
		p.triggerPoll()
	}
}

// directoryToWatch returns the directory to watch for ref changes: the configured one, or else the repository
// itself if it is local.
func directoryToWatch(r repository) string {
	if r.Watch != "" {
		return r.Watch
	}
	directory, _ := giturl.Local(r.remote())
	return directory
}

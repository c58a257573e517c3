// Package simulator runs a control plane step by step for tests. It uses real extensions and a real database,
// but no timers, and its clock moves only when the test advances it.
//
//	func TestMain(m *testing.M) { simulator.Main(m) }
//
//	func TestWidgetsAreSwept(t *testing.T) {
//		s := simulator.New(t, extension.Config{Plugins: []extension.Extension{widgets.Plugin()}})
//		s.Advance(10 * time.Minute)
//	}
//
// Work that is due at the same time runs in a seeded random order. A failing test prints the seed; set
// MESH_SEED to reproduce the run.
package simulator

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"log/slog"
	mathrand "math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Main runs a package's tests and then stops their database server.
func Main(m *testing.M) { testenv.Run(m) }

// Simulation is a control plane with one or more controllers. It implements [api.Caller] with all
// permissions.
type Simulation struct {
	Store *store.Pool
	// Hosts are the running controllers. New starts the first one.
	Hosts []*extension.Host

	t      testing.TB
	config extension.Config
	now    time.Time
	random *mathrand.Rand

	takeover time.Time // when the leases of all killed controllers have expired
}

// Start is the initial time of every simulation.
var Start = time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC)

// defaultLeaseTTL is the same as in a real controller.
const defaultLeaseTTL = 15 * time.Second

// clockSQL makes the database's mesh_now return the simulated time. PostgreSQL would plan a function in plain SQL again
// for each statement that calls it.
const clockSQL = `
CREATE TABLE mesh.simulated_clock (now timestamptz NOT NULL);
INSERT INTO mesh.simulated_clock VALUES ('2030-01-01 00:00:00Z');
CREATE OR REPLACE FUNCTION mesh.mesh_now() RETURNS timestamptz LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN (SELECT now FROM mesh.simulated_clock); END $$;`

// New starts a control plane on an empty database. It overrides config.Store, config.Clock and config.Manual.
func New(t testing.TB, config extension.Config) *Simulation {
	t.Helper()
	s := &Simulation{t: t, now: Start}
	config.Manual, config.Clock = true, s
	config.Work.LeaseTTL = cmp.Or(config.Work.LeaseTTL, defaultLeaseTTL)
	config.Extensions = append([]extension.Extension{{
		Name: "simulated-clock", Migrations: []extension.Migration{{Name: "simulated-clock/0001_clock", SQL: clockSQL}},
	}}, config.Extensions...)
	if config.Log == nil {
		config.Log = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	url := migratedDatabase(t, config)
	if _, isTest := t.(*testing.T); isTest {
		url = testenv.TunedURL(t, url)
	}
	pool, err := store.Open(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	s.Store, config.Store = pool, pool
	s.config = config
	seed := mathrand.Uint64()
	if given := os.Getenv("MESH_SEED"); given != "" {
		if seed, err = strconv.ParseUint(given, 10, 64); err != nil {
			t.Fatalf("MESH_SEED: %v", err)
		}
	}
	s.random = mathrand.New(mathrand.NewPCG(seed, 0)) //nolint:gosec // must be reproducible
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("reproduce with MESH_SEED=%d", seed)
		}
	})
	s.AddController()
	if err := pool.Tx(t.Context(), func(tx pgx.Tx) error { return extension.PutOperator(t.Context(), tx, operator, rand.Text()) }); err != nil {
		t.Fatal(err)
	}
	return s
}

// operator is the name of the default caller.
const operator = "anna"

// Now returns the simulated time.
func (s *Simulation) Now() time.Time { return s.now }

// Random returns the simulation's seeded generator, so that a test's own random choices are reproducible too.
func (s *Simulation) Random() *mathrand.Rand { return s.random }

// AddController starts another controller on the same database.
func (s *Simulation) AddController() *extension.Host {
	s.t.Helper()
	config := s.config
	config.ID = "controller-" + strconv.Itoa(len(s.Hosts)+1)
	host, err := extension.New(config)
	if err == nil {
		err = host.Initialize(s.t.Context())
	}
	if err == nil { // Beat enqueues the periodic work, which the simulation would otherwise not see yet
		err = host.Beat(s.t.Context())
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.Hosts = append(s.Hosts, host)
	return host
}

// Kill removes a controller as if its machine had crashed, without releasing its leases.
func (s *Simulation) Kill(host *extension.Host) {
	s.Hosts = slices.DeleteFunc(s.Hosts, func(h *extension.Host) bool { return h == host })
	s.takeover = s.now.Add(s.config.Work.LeaseTTL)
}

// Context returns the first controller's Context.
func (s *Simulation) Context() *extension.Context { return s.Hosts[0].Context() }

// Post calls a method on the first controller as an operator with all permissions.
func (s *Simulation) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	return s.As(extension.Caller{Name: operator, Actions: []string{"mesh:*:*"}}).Post(ctx, path, body)
}

// As returns a client that calls the first controller as caller.
func (s *Simulation) As(caller extension.Caller) api.Caller { return client{s, caller} }

type client struct {
	s      *Simulation
	caller extension.Caller
}

func (c client) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	out, err := c.s.Hosts[0].Invoke(ctx, c.caller, strings.TrimPrefix(path, extension.DefaultBasePath+"/"), body)
	if err != nil {
		return nil, err
	}
	return json.Marshal(out)
}

// maxSteps limits the number of clock steps in one call to Advance.
const maxSteps = 400

// Advance moves the clock forward and runs the queued work that becomes due on the way. The clock moves in
// steps of at least 1/400 of the duration, so work can run up to one step late. All due work has run when
// Advance returns.
func (s *Simulation) Advance(by time.Duration) {
	s.t.Helper()
	end := s.now.Add(by)
	for {
		s.Settle()
		next := s.nextDueTime()
		if next.IsZero() || next.After(end) {
			break
		}
		step := max(next.Sub(s.now), by/maxSteps)
		s.setClock(s.now.Add(min(step, end.Sub(s.now))))
	}
	s.setClock(end)
	s.Settle()
}

// Settle runs work until none is due, without moving the clock.
func (s *Simulation) Settle() {
	s.t.Helper()
	for s.runDueWork() > 0 {
		if err := s.t.Context().Err(); err != nil {
			s.t.Fatal("work keeps becoming due: ", s.reconcilersWithDueWork())
		}
	}
}

// runDueWork finds the reconcilers that have work due, and lets every simulated controller run each of them
// once. The order is random.
func (s *Simulation) runDueWork() (ran int) {
	s.t.Helper()
	kinds := s.reconcilersWithDueWork()
	s.random.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	for _, kind := range kinds {
		for _, i := range s.random.Perm(len(s.Hosts)) {
			n, err := s.Hosts[i].Tick(s.t.Context(), kind)
			if unknown := (*api.Error)(nil); err != nil && !errors.As(err, &unknown) {
				s.t.Fatalf("%s: %v", kind, err)
			}
			ran += n
		}
	}
	return ran
}

// reconcilersWithDueWork returns the names of the reconcilers that have work due now.
func (s *Simulation) reconcilersWithDueWork() []string {
	s.t.Helper()
	rows, err := s.Store.Query(s.t.Context(), `SELECT DISTINCT kind FROM mesh.work WHERE due <= mesh.mesh_now() ORDER BY 1`)
	if err != nil {
		s.t.Fatal(err)
	}
	kinds, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		s.t.Fatal(err)
	}
	return kinds
}

// nextDueTime returns the next future time at which an item in the work queue is due, or at which a killed
// controller's overdue work can be taken over. It returns the zero time if there is none.
func (s *Simulation) nextDueTime() time.Time {
	s.t.Helper()
	var next *time.Time
	if err := s.Store.QueryRow(s.t.Context(), `SELECT min(due) FROM mesh.work WHERE due > mesh.mesh_now()`).Scan(&next); err != nil {
		s.t.Fatal(err)
	}
	if s.takeover.After(s.now) && (next == nil || s.takeover.Before(*next)) {
		return s.takeover
	}
	if next == nil {
		return time.Time{}
	}
	return *next
}

func (s *Simulation) setClock(now time.Time) {
	s.t.Helper()
	s.now = now
	if _, err := s.Store.Exec(s.t.Context(), `UPDATE mesh.simulated_clock SET now = $1`, now); err != nil {
		s.t.Fatal(err)
	}
}

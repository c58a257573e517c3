package releases

import (
	"context"
	"embed"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/broadcast"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/nodescan"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/desired"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
	"github.com/mesh-control/mesh/schema"
)

//go:embed migrations
var migrations embed.FS

// workKind names the reconciler that advances a release. Its key is the release's ID.
const workKind = "release"

type service struct {
	delivery    *delivery.Delivery
	composer    desired.Composer
	points      restorepoint.Service
	ext         *extension.Context
	started     time.Time
	defaultSoak time.Duration
	changed     broadcast.Signal // this controller has changed a release
}

// Config holds the dependencies of the extensions.
type Config struct {
	Delivery *delivery.Delivery
	Composer desired.Composer
	Points   restorepoint.Service
	Soak     time.Duration // the default
}

// Extensions returns the two extensions to register with the controller. The second has the commands for detached pushes.
func Extensions(config Config) (releases, rollouts extension.Extension) {
	s := &service{delivery: config.Delivery, composer: config.Composer, points: config.Points, defaultSoak: config.Soak, started: time.Now()}
	return s.extension(), s.rolloutExtension()
}

func (s *service) extension() extension.Extension {
	return extension.Extension{
		Name:           "releases",
		Requires:       []string{"delivery"},
		Migrations:     extension.Migrations(migrations, "releases"),
		Gives:          extension.Ports{Workflows: s},
		API:            s.apiMethods,
		CommandKinds:   []command.Kind{nodescan.Kind},
		Reconcilers:    []extension.Reconciler{{Name: workKind, ShardBy: extension.ShardNone, Run: s.reconcile}},
		StatusHandlers: []extension.StatusHandler{wakeOnReport},
		References:     listReferences,
		AfterRestore:   abandonUnfinished,
		Prune:          prune,
	}
}

// AcceptsInput identifies the workflows of this extension, so that a plugin can implement [extension.Workflows] too.
func (s *service) AcceptsInput(input any) bool {
	switch input.(type) {
	case api.ReleaseWorkflow, Restore:
		return true
	}
	return false
}

// Start implements [extension.Workflows].
func (s *service) Start(ctx context.Context, tx pgx.Tx, kind string, input any) (string, error) {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return "", err
	}
	in, ok := input.(Restore)
	if !ok {
		in.ReleaseWorkflow, ok = input.(api.ReleaseWorkflow)
	}
	if !ok || kind != api.WorkflowRelease || in.Kind == api.ReleaseRollback {
		return "", fmt.Errorf("start workflow %q: unsupported kind or input (%T)", kind, input)
	}
	request := api.ReleaseIn{Module: in.Module, Kind: in.Kind, Reason: in.Reason, Nodes: in.Nodes}
	if err := validateRequest(request); err != nil {
		return "", fmt.Errorf("start a release of %s: %w", in.Module, err)
	}
	r := newRelease(request, in.By)
	r.WithData, r.Restored = in.WithData, in.Versions
	r.Run = in.Run
	if err := s.insert(ctx, tx, r); err != nil {
		return "", err
	}
	return r.key(), nil
}

// Abort implements [extension.Workflows].
func (s *service) Abort(ctx context.Context, tx pgx.Tx, id string) error {
	number, err := strconv.ParseInt(id, 10, 64)
	if err != nil {
		return fmt.Errorf("abort workflow %q: %w", id, err)
	}
	_, err = s.cancel(ctx, tx, number, "the controller")
	return err
}

func wakeOnReport(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	return wake(ctx, c, tx, `awaited IS NULL OR $1 = ANY(awaited)`, report.Node)
}

// wake schedules the unfinished releases that match an SQL condition, or the pushes that advance them.
func wake(ctx context.Context, c *extension.Context, tx pgx.Tx, condition string, arg any) error {
	keys, err := store.Value[[]string](ctx, tx, "list waiting releases", `
SELECT ARRAY(SELECT DISTINCT (CASE WHEN push IN (SELECT id FROM mesh.releases WHERE finished_at IS NULL AND module = '') THEN push ELSE id END)::text
  FROM mesh.releases WHERE finished_at IS NULL AND (`+condition+`))`, arg)
	if err != nil {
		return err
	}
	return c.Work.EnqueueMany(ctx, tx, workKind, keys)
}

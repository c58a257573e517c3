package sandboxes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

const (
	defaultTTL = 15 * time.Minute
	maxTTL     = 24 * time.Hour
)

func apiMethods(*extension.Context) []extension.Method {
	return []extension.Method{
		extension.Handle(api.SandboxCreate, extension.Options{
			Resources: extension.On("module", func(in api.SandboxCreateIn) string { return in.Module }),
			Validate:  extension.Valid(validateCreate),
		}, create),
		extension.Handle(api.SandboxList, extension.Options{
			Filtered: true, Resources: extension.On("module", func(in api.SandboxListIn) string { return in.Module }),
		}, list),
		extension.Handle(api.SandboxExtend, extension.Options{
			Filtered: true, Validate: extension.Valid(func(in api.SandboxExtendIn) error { return checkTTL(in.Seconds) }),
		}, extend),
		extension.Handle(api.SandboxRemove, extension.Options{Filtered: true}, remove),
		extension.Handle(api.SandboxExec, extension.Options{Filtered: true, Validate: extension.Valid(validateExec)}, enqueueExec),
	}
}

func validateCreate(in api.SandboxCreateIn) error {
	if in.Module == "" {
		return errors.New("module is required")
	}
	return checkTTL(in.Seconds)
}

func checkTTL(seconds int) error {
	if seconds < 0 || seconds > int(maxTTL.Seconds()) {
		return errors.New("a sandbox's lifetime must be between 1 second and 24 hours")
	}
	return nil
}

func ttlOrDefault(seconds int) time.Duration {
	return cmp.Or(time.Duration(seconds)*time.Second, defaultTTL)
}

func create(ctx context.Context, c *extension.MethodContext, in api.SandboxCreateIn) (api.Sandbox, error) {
	replicas, err := findReplicas(ctx, c.Tx, in)
	if err != nil {
		return api.Sandbox{}, err
	}
	if err := admit(ctx, c, replicas); err != nil {
		return api.Sandbox{}, err
	}
	ttl := ttlOrDefault(in.Seconds)
	id, err := claimWarm(ctx, c.Tx, ofFirstTenant(replicas), c.Caller.Name, ttl)
	if errors.Is(err, pgx.ErrNoRows) {
		id, err = reserve(ctx, c.Context, c.Tx, replicas, c.Caller.Name, ttl)
	}
	if err != nil {
		return api.Sandbox{}, err
	}
	s, err := get(ctx, c.Tx, id)
	if err == nil && s.booted {
		err = s.handOver(ctx, c.Context, c.Tx)
	}
	if err != nil {
		return api.Sandbox{}, err
	}
	return s.Sandbox, wake(ctx, c.Context, c.Tx)
}

// claimWarm gives an operator the oldest warm sandbox of the current release, or returns [pgx.ErrNoRows].
func claimWarm(ctx context.Context, tx pgx.Tx, replicas []replica, by string, ttl time.Duration) (id string, err error) {
	var current []string
	for _, r := range replicas {
		current = append(current, r.Node+" "+r.Definition)
	}
	module, template, _ := strings.Cut(replicas[0].Job.ID, "/")
	return store.Value[string](ctx, tx, "claim a warm sandbox", `
UPDATE mesh.sandboxes SET requested_by = $1, ttl = $2 WHERE id = (
  SELECT id FROM mesh.sandboxes s
  WHERE module = $3 AND template = $4 AND NOT cleaned AND deleted_at IS NULL AND requested_by = '' AND booted_at IS NOT NULL
    AND node || ' ' || definition = ANY($5) AND created_at > mesh.mesh_now() - $6::interval
    AND EXISTS (SELECT FROM mesh.allocations WHERE reservation = s.reservation AND node = s.node)
    AND EXISTS (SELECT FROM mesh.reports WHERE node = s.node AND body->'inventory'->'sandboxes'->s.id = '{}')
  ORDER BY created_at LIMIT 1 FOR UPDATE SKIP LOCKED)
RETURNING id`, by, ttl, module, template, current, maxWarmAge)
}

// findReplicas returns the usable replicas of the requested template, of which there is at least one.
func findReplicas(ctx context.Context, q extension.Queryer, in api.SandboxCreateIn) ([]replica, error) {
	deployed, err := readTemplates(ctx, q, in.Module)
	if err != nil {
		return nil, err
	}
	id, known := in.Module+"/"+in.Template, slices.Sorted(maps.Keys(deployed))
	if in.Template == "" && len(known) == 1 {
		id = known[0]
	}
	switch choose := "choose one: " + strings.Join(known, ", or "); {
	case len(known) == 0:
		return nil, cmp.Or[error](inventory.CheckNotStopped(ctx, q, in.Module), &api.Error{
			Code: api.CodeNotFound, Message: "module " + in.Module + " has no deployed template for sandboxes",
			Remedy: `give a VM the field "sandbox", and run mesh deploy ` + in.Module,
		})
	case deployed[id] == nil && in.Template == "":
		return nil, &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf("%s has %d templates", in.Module, len(known)), Remedy: choose}
	case deployed[id] == nil:
		return nil, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("module %s has no template %.80q", in.Module, in.Template), Remedy: choose}
	case len(deployed.usable(id)) == 0:
		return nil, &api.Error{Code: api.CodeBlocked, Message: "all nodes of " + in.Module + " are unreachable or cordoned", Remedy: "mesh node ls"}
	}
	return deployed.usable(id), nil
}

func list(ctx context.Context, c *extension.MethodContext, in api.SandboxListIn) (api.SandboxListOut, error) {
	found, err := read(ctx, c.Tx, `$1 IN ('', s.module) AND (s.id = $2 OR ($2 = '' AND s.deleted_at IS NULL))`, in.Module, in.ID)
	if err != nil {
		return api.SandboxListOut{}, err
	}
	out := api.SandboxListOut{Sandboxes: []api.Sandbox{}}
	for _, s := range found {
		if c.Scope.Module(s.Module) {
			out.Sandboxes = append(out.Sandboxes, s.describe())
		}
	}
	return out, nil
}

// FindReady returns a sandbox that an operator has requested and that still runs. The method must be [extension.Options.Filtered].
func FindReady(ctx context.Context, c *extension.MethodContext, id string) (api.Sandbox, error) {
	s, err := get(ctx, c.Tx, id)
	if err != nil {
		return api.Sandbox{}, err
	}
	return s.Sandbox, s.checkReady(c.Scope)
}

// checkReady refuses a warm sandbox too, because the operator who claims it must get it unused.
func (s sandbox) checkReady(scope extension.Scope) error {
	problem := &api.Error{Code: api.CodeConflict, Remedy: "mesh sandbox create " + s.templateID()}
	switch {
	case !scope.Module(s.Module):
		return notFoundError(s.ID)
	case s.State == api.SandboxDeleted:
		problem.Code, problem.Message = api.CodeNotFound, "sandbox "+s.ID+" was deleted: "+s.Message
	case s.State != api.SandboxReady:
		problem.Message = "sandbox " + s.ID + " is " + s.State + ", not ready"
	case !s.now.Before(s.Expires):
		problem.Code, problem.Message = api.CodeNotFound, "sandbox "+s.ID+" has expired"
	default:
		return nil
	}
	return problem
}

func extend(ctx context.Context, c *extension.MethodContext, in api.SandboxExtendIn) (api.Sandbox, error) {
	s, err := lock(ctx, c.Tx, in.ID)
	if err == nil {
		err = s.checkReady(c.Scope)
	}
	if err == nil {
		err = s.setDeadline(ctx, c.Context, c.Tx, ttlOrDefault(in.Seconds), c.Caller.Name)
	}
	return s.Sandbox, err
}

func remove(ctx context.Context, c *extension.MethodContext, in api.SandboxRef) (api.Sandbox, error) {
	s, err := lock(ctx, c.Tx, in.ID)
	switch {
	case err != nil:
		return api.Sandbox{}, err
	case !c.Scope.Module(s.Module):
		return api.Sandbox{}, notFoundError(in.ID)
	case s.State == api.SandboxDeleted:
		return s.Sandbox, nil
	}
	s.State, s.Message = api.SandboxDeleted, "removed by "+c.Caller.Name
	return s.Sandbox, errors.Join(markDeleted(ctx, c.Tx, s.Message, false, `id = $3`, s.ID), wake(ctx, c.Context, c.Tx))
}

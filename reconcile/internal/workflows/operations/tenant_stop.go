package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/release/removal"
	"github.com/mesh-control/mesh/schema"
)

// tenantRetryPause follows a step that has failed or was refused.
const tenantRetryPause = time.Minute

// tenantModule is the progress of one module of a deleted tenant.
type tenantModule struct {
	Name      string    `json:"name"`
	Whole     bool      `json:"whole,omitempty"` // when the deletion was requested; see [removal.Share.Whole]
	Nodes     []string  `json:"nodes,omitempty"` // at that time
	Release   int64     `json:"release,omitempty"`
	Unrouted  bool      `json:"unrouted,omitempty"`  // its host names are released
	Operation int64     `json:"operation,omitempty"` // the removal in progress
	Removed   bool      `json:"removed,omitempty"`   // that removal has succeeded
	Commands  []string  `json:"commands,omitempty"`  // that delete the rest
	Done      bool      `json:"done,omitempty"`
	Message   string    `json:"message,omitempty"` // what it waits for
	RetryAt   time.Time `json:"retryAt,omitzero"`
}

// tenantRunner advances a tenant's deletion. Each step returns a [removal.PendingError] until it is complete.
type tenantRunner struct {
	*extension.Run
	*tenantDeletion
	service *service
	shares  removal.Shares // as of the start of this run
}

func (s *service) reconcileTenant(ctx context.Context, run *extension.Run, tenant string) (string, error) {
	r := tenantRunner{Run: run, service: s}
	err := run.Tx(ctx, func(tx pgx.Tx) (err error) {
		if r.tenantDeletion, err = readTenantDeletion(ctx, tx, tenant); err != nil {
			return err
		}
		r.shares, err = removal.FindShares(ctx, tx, tenant)
		return err
	})
	if err != nil {
		return "", err
	}
	for _, m := range r.Modules {
		if m.Done || r.Clock.Now().Before(m.RetryAt) {
			continue
		}
		if err := r.advance(ctx, m); errors.Is(err, errStale) {
			return extension.SyncAgain, nil
		} else if err != nil {
			return "", fmt.Errorf("remove %s of tenant %s: %w", m.Name, tenant, err)
		}
	}
	if err := r.eraseImages(ctx); errors.Is(err, errStale) {
		return extension.SyncAgain, nil
	} else if err != nil {
		return "", fmt.Errorf("delete the images of tenant %s: %w", tenant, err)
	}
	if r.finished() {
		return extension.Done, nil
	}
	return extension.SyncAgain, nil
}

// advance runs a module's steps and stores their progress. A module that fails does not delay the others.
func (r tenantRunner) advance(ctx context.Context, m *tenantModule) error {
	before := fmt.Sprint(*m)
	err := r.runSteps(ctx, m)
	pending, isPending := errors.AsType[removal.PendingError](err)
	failure, refused := errors.AsType[*api.Error](err)
	switch {
	case err == nil:
		m.Done, m.Message = true, ""
		if r.DeleteData && m.Whole && slices.Contains(r.Registry.Extensions(), "retention") {
			r.Images.Modules = append(r.Images.Modules, m.Name)
		}
	case isPending:
		m.Message = string(pending)
	case !refused, errors.Is(err, errStale):
		return err
	default:
		m.Message, m.RetryAt = failure.Message, r.Clock.Now().Add(tenantRetryPause)
		if failure.Remedy != "" {
			m.Message += " (" + strings.ReplaceAll(failure.Remedy, "\n", "; ") + ")"
		}
	}
	if fmt.Sprint(*m) == before {
		return nil
	}
	return r.Tx(ctx, func(tx pgx.Tx) error { return r.save(ctx, tx) })
}

func (r tenantRunner) runSteps(ctx context.Context, m *tenantModule) error {
	if err := r.awaitRemoval(ctx, m); err != nil {
		return err
	}
	if share := r.shares[m.Name]; share != nil { // otherwise it was removed, or has a new owner
		if err := r.stop(ctx, m, share); err != nil {
			return err
		}
	}
	if !r.DeleteData {
		return nil
	}
	return r.deleteData(ctx, m)
}

// stop takes the tenant's replicas off their nodes, with a release that changes nothing else.
func (r tenantRunner) stop(ctx context.Context, m *tenantModule, share *removal.Share) error {
	if err := r.shares.CheckStoppable(share); err != nil {
		return err
	}
	if err := r.awaitModules(m, share.Consumers); err != nil { // a provider must run to delete their databases
		return err
	}
	if err := (removal.Steps{Context: r.Context, Module: m.Name}).WaitInQueue(ctx); err != nil {
		return err
	}
	if err := r.endReservations(ctx, share); err != nil {
		return err
	}
	if err := r.undeploy(ctx, m, share); err != nil {
		return err
	}
	if share.Whole() && !m.Unrouted {
		if err := r.Tx(ctx, func(tx pgx.Tx) error { return inventory.ForgetDomains(ctx, r.Context, tx, m.Name) }); err != nil {
			return err
		}
		m.Unrouted = true
	}
	return r.awaitStopped(ctx, share)
}

// awaitModules is pending until those of the tenant's modules that use m are done. Modules that use each other go in the order
// of their names.
func (r tenantRunner) awaitModules(m *tenantModule, users []string) error {
	for _, user := range r.Modules {
		if user.Done || !slices.Contains(users, user.Name) {
			continue
		}
		if user.Name < m.Name || !r.uses(m.Name, user.Name, map[string]bool{}) {
			return removal.PendingError("waiting for " + user.Name + ", which uses it")
		}
	}
	return nil
}

// uses reports whether user depends on module, also through others.
func (r tenantRunner) uses(user, module string, visited map[string]bool) bool {
	share := r.shares[module]
	if share == nil || visited[module] {
		return false
	}
	visited[module] = true
	return slices.ContainsFunc(slices.Concat(share.Consumers, share.Sharers), func(next string) bool { return next == user || r.uses(user, next, visited) })
}

func (r tenantRunner) endReservations(ctx context.Context, share *removal.Share) error {
	listed, err := api.ReservationList.Do(ctx, r.API, api.ReservationListIn{Module: share.Module})
	if err != nil {
		return err
	}
	own := slices.DeleteFunc(listed.Reservations, func(placed api.Reservation) bool { return !share.Owns(r.tenant, placed.Wanted.Tenant) })
	if len(own) > 0 && share.Whole() { // a later deploy returns to the data
		if err := r.Tx(ctx, func(tx pgx.Tx) error { return inventory.RecordHomes(ctx, tx, share.Module) }); err != nil {
			return err
		}
	}
	for _, placed := range own {
		if _, err := api.ReservationRelease.Do(ctx, r.API, api.ReservationRef{ID: placed.ID}); err != nil {
			return err
		}
	}
	if len(own) > 0 { // the next run also sees a replica that has just moved
		return removal.PendingError("stopping")
	}
	assignments, err := inventory.AssignmentsTo(ctx, r.Store, share.Module)
	if err != nil {
		return err
	}
	for _, a := range assignments {
		if slices.Contains(share.Nodes, a.Node) { // by the tenant's pool, until that is archived
			return removal.PendingError("waiting until it is unassigned from " + a.Node)
		}
	}
	return nil
}

func (r tenantRunner) undeploy(ctx context.Context, m *tenantModule, share *removal.Share) error {
	running, err := removal.DeployedNodes(ctx, r.Store, m.Name)
	if err != nil {
		return err
	}
	if running = slices.DeleteFunc(running, func(node string) bool { return !slices.Contains(share.Nodes, node) }); len(running) == 0 {
		return nil
	}
	if m.Release != 0 {
		m.Release = 0
		return &api.Error{Code: api.CodeConflict, Message: "its release did not take it off " + running[0], Remedy: "mesh history " + m.Name + " shows why"}
	}
	release, err := api.ReleaseStart.Do(ctx, r.API, api.ReleaseIn{Module: m.Name, Kind: api.ReleaseScale, Nodes: running, Reason: r.name(), NoBackup: r.DeleteData})
	if err != nil {
		return err
	}
	m.Release = release.ID
	return removal.PendingError("waiting for " + release.Name() + " to finish")
}

// awaitStopped relies on the nodes' reports, because a release does not wait for an unreachable node.
func (r tenantRunner) awaitStopped(ctx context.Context, share *removal.Share) error {
	unreachable, err := nodehealth.Unreachable(ctx, r.Store)
	if err != nil {
		return err
	}
	for _, node := range share.Nodes {
		if slices.Contains(unreachable, node) {
			return removal.PendingError(describeUnreachable(node))
		}
		report, err := r.Inventory.Get(ctx, node)
		if err != nil {
			return err
		}
		if report != nil && slices.ContainsFunc(report.Resources, func(s schema.ResourceStatus) bool { return schema.ModuleOf(s.ID) == share.Module }) {
			return removal.PendingError(fmt.Sprintf("waiting for node %s to stop it; mesh node show %[1]s", node))
		}
	}
	return nil
}

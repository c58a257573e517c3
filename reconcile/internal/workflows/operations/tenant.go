package operations

import (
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
	"github.com/mesh-control/mesh/reconcile/internal/access/tenancy"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/removal"
)

// tenantKind names the reconciler that stops and removes a deleted tenant's modules. Its key is the tenant.
const tenantKind = "operation.tenant"

// tenantDeletion is a row of mesh.tenant_deletions. Unlike an operation, it cannot fail or be cancelled, because the tenant is
// already gone: it retries, and reports what it waits for.
type tenantDeletion struct {
	DeleteData bool            `json:"deleteData,omitempty"`
	Modules    []*tenantModule `json:"modules,omitempty"`
	Missed     []string        `json:"missed,omitempty"` // what a host has failed to delete, and deletes by itself later
	Images     tenantImages    `json:"images,omitzero"`

	tenant   string
	revision int64 // 0 until it is stored
}

func (d *tenantDeletion) name() string { return "the deletion of tenant " + d.tenant }

// waitingFor describes the modules that are not done, and then their images.
func (d *tenantDeletion) waitingFor() (reasons []string) {
	for _, m := range d.Modules {
		if !m.Done {
			reasons = append(reasons, m.Name+": "+m.Message)
		}
	}
	if len(reasons) == 0 && len(d.Images.Modules) > 0 {
		return []string{strings.TrimSuffix("deleting its images in the registry: "+d.Images.Obstacle, ": ")}
	}
	return reasons
}

func (d *tenantDeletion) finished() bool { return len(d.waitingFor()) == 0 }

// readTenantDeletion returns a finished deletion without modules if none is stored.
func readTenantDeletion(ctx context.Context, q extension.Queryer, tenant string) (*tenantDeletion, error) {
	d := &tenantDeletion{}
	err := q.QueryRow(ctx, `SELECT progress, revision FROM mesh.tenant_deletions WHERE tenant = $1`, tenant).Scan(d, &d.revision)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return nil, fmt.Errorf("read the deletion of tenant %s: %w", tenant, err)
	}
	d.tenant = tenant
	return d, nil
}

// save returns errStale if a later request has replaced the deletion.
func (d *tenantDeletion) save(ctx context.Context, tx pgx.Tx) error {
	err := tx.QueryRow(ctx, `
INSERT INTO mesh.tenant_deletions AS d (tenant, revision, finished, progress) VALUES ($1, 1, $3, $4)
ON CONFLICT (tenant) DO UPDATE SET revision = d.revision + 1, finished = $3, progress = $4 WHERE d.revision = $2 RETURNING revision`,
		d.tenant, d.revision, d.finished(), d).Scan(&d.revision)
	if errors.Is(err, pgx.ErrNoRows) {
		return errStale
	}
	if err != nil {
		return fmt.Errorf("store %s: %w", d.name(), err)
	}
	return nil
}

// lockTenant returns a tenant's deletion and shares. Neither changes until tx ends.
func lockTenant(ctx context.Context, tx pgx.Tx, tenant string) (*tenantDeletion, removal.Shares, error) {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return nil, nil, err
	}
	if err := capacity.RefreshOwners(ctx, tx, ""); err != nil {
		return nil, nil, err
	}
	d, err := readTenantDeletion(ctx, tx, tenant)
	if err != nil {
		return nil, nil, err
	}
	shares, err := removal.FindShares(ctx, tx, tenant)
	return d, shares, err
}

func (s *service) removeTenantMethod() extension.Method {
	return extension.Handle(api.TenantRemove, extension.Options{
		LongPoll: true, Resources: extension.On("tenant", func(in api.TenantRemoveIn) string { return in.Name }),
		Validate: extension.Valid(func(in api.TenantRemoveIn) error { return tenancy.CheckName(in.Name) }),
	}, s.removeTenant)
}

func (s *service) removeTenant(ctx context.Context, c *extension.MethodContext, in api.TenantRemoveIn) (out api.TenantRemoval, _ error) {
	scopes, err := c.Scopes(ctx, api.OperationRemove.Action)
	if err != nil {
		return out, err
	}
	err = c.Transact(ctx, func(tx pgx.Tx) error {
		d, shares, err := lockTenant(ctx, tx, in.Name)
		if err != nil {
			return err
		}
		for module := range shares {
			if in.DeleteData && !scopes[api.OperationRemove.Action].Module(module) {
				return extension.Forbidden(c.Caller, api.OperationRemove.Action)
			}
		}
		out.Removed, out.Kept = shares.Describe(in.DeleteData)
		if err := d.checkRequest(in, out.Removed); err != nil {
			return err
		}
		if in.DryRun {
			return nil
		}
		if err := tenancy.Delete(ctx, &extension.MethodContext{Context: c.Context, Caller: c.Caller, Tx: tx}, in.Name); err != nil {
			return err
		}
		return s.startTenantDeletion(ctx, tx, d, shares, in.DeleteData)
	})
	return out, err
}

func (d *tenantDeletion) checkRequest(in api.TenantRemoveIn, removed []string) error {
	if d.DeleteData && !in.DeleteData && !d.finished() {
		return &api.Error{Code: api.CodeConflict, Message: "the data of " + in.Name + " is already being deleted", Remedy: "mesh tenant ls shows the progress"}
	}
	return checkConfirmed(in.Name, removed, in.Confirmed)
}

// startTenantDeletion stores the shares as the most that may be deleted. A repeated request retries at once.
func (s *service) startTenantDeletion(ctx context.Context, tx pgx.Tx, d *tenantDeletion, shares removal.Shares, deleteData bool) error {
	d.DeleteData, d.Missed, d.Images = deleteData, nil, tenantImages{Modules: slices.Concat(d.Images.Modules, d.Images.Missed)}
	d.Modules = slices.DeleteFunc(d.Modules, func(m *tenantModule) bool { return m.Done })
	for _, name := range slices.Sorted(maps.Keys(shares)) {
		i := slices.IndexFunc(d.Modules, func(m *tenantModule) bool { return m.Name == name })
		if i < 0 {
			i, d.Modules = len(d.Modules), append(d.Modules, &tenantModule{Name: name, Nodes: shares[name].Nodes})
		}
		m := d.Modules[i]
		m.Whole, m.RetryAt, m.Message = shares[name].Whole(), time.Time{}, "starting"
		if shares[name].Preview { // it outlives the original through which it was found
			if err := capacity.AddOwner(ctx, tx, name, capacity.Owner{Tenant: d.tenant}); err != nil {
				return err
			}
		}
		if m.Whole {
			if err := s.overruleDeploys(ctx, tx, &operation{Kind: api.KindRemove, Module: name, By: d.name()}); err != nil {
				return err
			}
		}
	}
	if deleteData {
		if err := s.points.EraseTenant(ctx, s.ext, tx, d.tenant, d.name()); err != nil {
			return err
		}
	}
	if err := d.save(ctx, tx); err != nil {
		return err
	}
	return s.ext.Work.Enqueue(ctx, tx, tenantKind, d.tenant, time.Time{})
}

// awaitTenantModules is the TenantDeleted hook. For a tenant that an earlier release has deleted without storing a plan, it starts
// a deletion that keeps the data.
func (s *service) awaitTenantModules(ctx context.Context, c *extension.Context, tenant string) (string, error) {
	d, err := readTenantDeletion(ctx, c.Store, tenant)
	if err != nil {
		return "", err
	}
	if d.revision == 0 {
		err = c.Transact(ctx, func(tx pgx.Tx) (err error) {
			var shares removal.Shares
			if d, shares, err = lockTenant(ctx, tx, tenant); err != nil {
				return err
			}
			return s.startTenantDeletion(ctx, tx, d, shares, d.DeleteData)
		})
	}
	if err != nil {
		return "", err
	}
	if d.finished() {
		return extension.Done, nil
	}
	return extension.SyncAgain, nil
}

// checkTenantNotLeaving refuses a deploy that would run a deleted tenant's module without a tenant, such as that of its pipeline.
func checkTenantNotLeaving(ctx context.Context, tx pgx.Tx, module string) error {
	tenant, err := store.Value[string](ctx, tx, "check whether the tenant of "+module+" is being deleted", `
SELECT coalesce(min(tenant), '') FROM mesh.tenant_deletions
WHERE NOT finished AND progress->'modules' @> jsonb_build_array(jsonb_build_object('name', $1::text, 'whole', true))`, module)
	if err != nil {
		return err
	}
	if tenant != "" {
		return &api.Error{Code: api.CodeConflict, Message: "cannot deploy " + module + " during the deletion of tenant " + tenant, Remedy: "mesh tenant ls"}
	}
	return nil
}

// checkNotLeftByTenant does the same after the deletion. The deploy would serve the tenant's data again, and --delete-data would
// no longer find it.
func checkNotLeftByTenant(ctx context.Context, tx pgx.Tx, module string) error {
	tenant, err := capacity.DeletedOwner(ctx, tx, module)
	if err != nil {
		return err
	}
	if tenant == "" {
		return nil
	}
	return &api.Error{
		Code: api.CodeConflict, Message: "cannot deploy " + module + ": it belongs to the deleted tenant " + tenant,
		Remedy: "to give it and its data to another tenant, pass --tenant; to run it without one, first run mesh place " + module,
	}
}

// keepTenantDataAfterRestore lets the deletions in a backup only stop modules. Their names may have been reused since.
func (s *service) keepTenantDataAfterRestore(ctx context.Context, tx pgx.Tx) error {
	tenants, err := store.Value[[]string](ctx, tx, "stop deleting the data of tenants", `
WITH changed AS (UPDATE mesh.tenant_deletions SET progress = progress - 'deleteData', revision = revision + 1 WHERE NOT finished RETURNING tenant)
SELECT ARRAY(SELECT tenant FROM changed)`)
	if err != nil {
		return err
	}
	return s.ext.Work.EnqueueMany(ctx, tx, tenantKind, tenants)
}

// DescribeTenant adds to a deleted tenant what its deletion waits for, or has left. Pass it to [tenancy.ExtensionWith].
func DescribeTenant(ctx context.Context, tx pgx.Tx, t *api.Tenant) error {
	d, err := readTenantDeletion(ctx, tx, t.Name)
	if err != nil {
		return err
	}
	if !d.finished() {
		t.TornDown, t.WaitingFor = time.Time{}, strings.Join(d.waitingFor(), "; ")
		return nil
	}
	shares, err := removal.FindShares(ctx, tx, t.Name)
	if err != nil {
		return err
	}
	t.Left = strings.Join(append(shares.Leftovers(), d.Missed...), "; ")
	return nil
}

func checkDeletedTenants(ctx context.Context, c *extension.Context) (findings []api.Finding, _ error) {
	listed, err := api.TenantList.Do(ctx, c.API, api.None{})
	if err != nil {
		return nil, err
	}
	for _, t := range listed.Tenants {
		switch {
		case t.WaitingFor != "":
			findings = append(findings, api.Finding{
				Check: "tenant.unfinished", Severity: extension.SeverityWarning,
				Message: "the deletion of tenant " + t.Name + " is unfinished: " + t.WaitingFor, Fix: "mesh tenant ls",
			})
		case t.Left != "":
			findings = append(findings, api.Finding{
				Check: "tenant.leftovers", Severity: extension.SeverityWarning,
				Message: "the deleted tenant " + t.Name + " still has " + t.Left, Fix: "mesh tenant delete " + t.Name + " --delete-data",
			})
		}
	}
	return findings, nil
}

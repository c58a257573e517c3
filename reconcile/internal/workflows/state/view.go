package state

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/schema"
)

// nester is implemented by the API of an extension's context.
type nester interface {
	Within(tx pgx.Tx, caller extension.Caller, dryRun bool) (api.Caller, extension.IAM)
}

// unrestricted returns a caller of the given name that has every permission.
func unrestricted(name string) extension.Caller {
	return extension.Caller{Name: name, Actions: []string{"mesh:*:*"}}
}

// view is the mesh as one caller sees it in one transaction.
type view struct {
	*extension.MethodContext
	current         snapshot
	applied         appliedState
	built           map[string]bool // by module
	hasBackupTarget bool
	mayApply        bool     // read before a dry run can change the caller's roles
	callerGroups    []string // at the identity provider
}

func readView(ctx context.Context, c *extension.MethodContext) (*view, error) {
	v := &view{MethodContext: c}
	var err error
	if v.current, err = readCurrentMeshConfig(ctx, c.Context, c.Tx); err != nil {
		return nil, err
	}
	if v.applied, err = readAppliedState(ctx, c.Tx); err != nil {
		return nil, err
	}
	if err := c.Tx.QueryRow(ctx, `SELECT jsonb_object_agg(module, true) FROM mesh.manifests`).Scan(&v.built); err != nil {
		return nil, fmt.Errorf("list the built modules: %w", err)
	}
	if _, v.hasBackupTarget, err = c.DataBackups.Policy(ctx, c.Tx); err != nil {
		return nil, err
	}
	if v.callerGroups, err = iam.GroupsOf(ctx, c.Tx, c.Caller.Name); err != nil {
		return nil, err
	}
	v.mayApply, err = v.allows(ctx, api.StateApply.Action, "")
	return v, err
}

// require checks the caller's permission on a module or, without one, on the whole mesh.
func (v *view) require(ctx context.Context, action, module string) error {
	_, iam := v.API.(nester).Within(v.Tx, v.Caller, true)
	if module == "" {
		return iam.Decide(ctx, v.Caller, action)
	}
	return iam.Decide(ctx, v.Caller, action, extension.Resource{Type: "module", ID: module})
}

func (v *view) allows(ctx context.Context, action, module string) (bool, error) {
	err := v.require(ctx, action, module)
	if api.HasCode(err, api.CodeForbidden) {
		return false, nil
	}
	return err == nil, err
}

// requireConfigReader checks that the caller may read the configs, because a plan without changes would confirm a guessed value.
func (v *view) requireConfigReader(ctx context.Context, configs []schema.MeshConfig) error {
	if len(configs) > 1 { // one check then usually covers all
		allowed, err := v.allows(ctx, api.ConfigList.Action, "")
		if err != nil {
			return err
		}
		if allowed {
			return nil
		}
	}
	for _, config := range configs {
		if err := v.require(ctx, api.ConfigList.Action, config.Module); err != nil {
			return err
		}
	}
	return nil
}

// compare returns all changes that make the mesh match the document, with the reversals first.
func (v *view) compare(ctx context.Context, wanted *document) (changeSet, error) {
	current, file := wanted.part.hideHeld(v.current, wanted.Mesh)
	d := computeChanges(current, file, newOwnership(v.applied, wanted.origin, wanted.Mesh))
	if err := v.applied.markReversals(v.current, d.summary); err != nil {
		return d, err
	}
	for _, l := range managedLists {
		if err := l.diff(ctx, v, wanted, &d); err != nil {
			return d, err
		}
	}
	others := reject(d.summary, func(change api.StateChange) bool { return change.Reverts })
	d.summary = slices.DeleteFunc(d.summary, func(change api.StateChange) bool { return !change.Reverts })
	d.summary = append(d.summary, others...)
	return d, nil
}

// export writes every list that the caller may read. An empty list makes a plan name later additions.
func (v *view) export(ctx context.Context) (api.StateExportOut, error) {
	out := api.StateExportOut{Omitted: map[string]string{}}
	d := &document{Mesh: v.current.toMeshDocument()}
	if d.Repositories != nil {
		d.Environments = orEmpty(d.Environments)
	}
	d.Pools = orEmpty(d.Pools)
	d.Quotas = orEmpty(d.Quotas)
	d.Stopped = orEmpty(d.Stopped)
	d.Counts = orEmpty(d.Counts)
	d.Shares = orEmpty(d.Shares)
	d.SharedHosts = orEmpty(d.SharedHosts)
	d.Domains = orEmpty(d.Domains)
	for _, l := range managedLists {
		if err := l.export(ctx, v, d, out.Omitted); err != nil {
			return out, err
		}
	}
	mesh := d.toMesh()
	var err error
	if mesh.EnvFiles, err = v.applied.envFilesOf(&mesh); err != nil {
		return out, err
	}
	out.Document, err = mesh.Text()
	return out, err
}

func orEmpty[E any](entries []E) []E { return append([]E{}, entries...) }

package operations

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
)

// kindDeployWithChange is what release 0.6 stores in place of [api.KindDeploy] until the change is applied.
const kindDeployWithChange api.OperationKind = "deploy with a change"

// carriedChange is the progress of a deploy's [api.DeployChange]. The change itself is in the secret store.
type carriedChange struct {
	// Source is the operation that set the change aside, or zero if the change came with this one.
	Source int64 `json:"source,omitempty"`
	// Applied is set once the module has the change.
	Applied *appliedChange `json:"applied,omitempty"`
	// HeldBack is set if the change stays pending, because the deploy was refused for a cause that the operator can remove.
	HeldBack bool `json:"heldBack,omitempty"`
}

func (c *carriedChange) isApplied() bool   { return c != nil && c.Applied != nil }
func (c *carriedChange) isUnapplied() bool { return c != nil && c.Applied == nil }

func (c *carriedChange) id(op *operation) int64 { return cmp.Or(c.Source, op.ID) }

func changePrefix(module string) string { return "change/" + module + "/" }

func changeSecret(module string, id int64) extension.Secret {
	return extension.Secret{Name: changePrefix(module) + strconv.FormatInt(id, 10)}
}

// changeCall is the API call that a field of an [api.DeployChange] stands for.
type changeCall struct {
	path     string
	in       any
	module   string
	previews bool
}

func callsOf(change api.DeployChange) (calls []changeCall) {
	if in := change.Config; in != nil {
		calls = append(calls, changeCall{api.ConfigChange.Path(), in, in.Module, in.Previews})
	}
	if in := change.AddDomain; in != nil {
		calls = append(calls, changeCall{api.DomainAdd.Path(), in, in.Module, false})
	}
	if in := change.RemoveDomain; in != nil {
		calls = append(calls, changeCall{api.DomainRemove.Path(), in, in.Module, false})
	}
	if in := change.Protect; in != nil {
		calls = append(calls, changeCall{api.RouteProtect.Path(), in, in.Target, in.Previews})
	}
	if in := change.Unprotect; in != nil {
		calls = append(calls, changeCall{api.RouteUnprotect.Path(), in, in.Target, in.Previews})
	}
	if in := change.RemoveConditions; in != nil {
		calls = append(calls, changeCall{api.RouteRemoveConditions.Path(), in, in.Target, in.Previews})
	}
	return calls
}

func validateChange(in api.DeployIn) error {
	switch {
	case (in.Change != nil || in.Reapply != 0) && in.Build != api.DeployedBuild:
		return errors.New(`"change" and "reapply" require the build "deployed"`)
	case in.Change == nil:
		return nil
	case in.Reapply != 0:
		return errors.New(`"change" and "reapply" cannot be combined`)
	}
	calls := callsOf(*in.Change)
	if len(calls) != 1 {
		return errors.New(`"change" must have exactly one field`)
	}
	if calls[0].module != in.Module || calls[0].previews {
		return fmt.Errorf("a deploy of %s cannot change another module or previews", in.Module)
	}
	return nil
}

// admitChange returns nil if the request carries no change.
func admitChange(ctx context.Context, q extension.Queryer, in api.DeployIn) (*carriedChange, error) {
	if in.Change != nil {
		return &carriedChange{}, inventory.RequireModule(ctx, q, in.Module)
	}
	if in.Reapply == 0 {
		return nil, nil
	}
	found, err := query(ctx, q, `id = $1 AND module = $2`, in.Reapply, in.Module)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 || found[0].SetAside != in.Reapply {
		return nil, noChangeError(in.Module, in.Reapply)
	}
	return &carriedChange{Source: in.Reapply}, nil
}

func noChangeError(module string, id int64) error {
	return &api.Error{
		Code: api.CodeNotFound, Message: fmt.Sprintf("%s has no change %d that is set aside", module, id),
		Remedy: "it may have been applied, or have expired; repeat the original command",
	}
}

func storeChange(ctx context.Context, c *extension.MethodContext, op *operation, change *api.DeployChange) error {
	if change == nil {
		return nil
	}
	encoded, err := json.Marshal(change)
	if err != nil {
		return fmt.Errorf("encode the change of %s: %w", op.Module, err)
	}
	return c.Secrets.Put(ctx, c.Tx, changeSecret(op.Module, op.ID), encoded)
}

// preparer is implemented by [extension.Context.API]. It is not part of the contract with plugins.
type preparer interface {
	Prepare(ctx context.Context, caller extension.Caller, path string, body []byte) (run, audit func(pgx.Tx) error, _ error)
}

// preparedChange is an authorised change. Its methods do nothing for nil.
type preparedChange struct {
	change     *carriedChange
	module     string
	run, audit func(pgx.Tx) error
}

// apply makes the change in tx. The caller must call forget unless that commits.
func (p *preparedChange) apply(ctx context.Context, tx pgx.Tx) (err error) {
	if p == nil {
		return nil
	}
	if p.change.Applied, err = recordChange(ctx, tx, p.module, p.run); err != nil {
		return err
	}
	return p.audit(tx)
}

// try makes the change in a transaction that will be rolled back.
func (p *preparedChange) try(ctx context.Context, tx pgx.Tx) error {
	if p == nil {
		return nil
	}
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	return p.run(tx)
}

func (p *preparedChange) forget() {
	if p != nil {
		p.change.Applied = nil
	}
}

// prepare authorises the change with the requester's present permissions. It returns nil if c is nil, or has been applied.
func (c *carriedChange) prepare(ctx context.Context, r *runner) (*preparedChange, error) {
	if !c.isUnapplied() {
		return nil, nil
	}
	stored, err := r.Secrets.Resolve(ctx, changeSecret(r.Module, c.id(r.operation)))
	if api.HasCode(err, api.CodeNotFound) {
		return nil, noChangeError(r.Module, c.id(r.operation))
	}
	if err != nil {
		return nil, err
	}
	var change api.DeployChange
	if err := json.Unmarshal(stored, &change); err != nil {
		return nil, fmt.Errorf("decode the change of %s: %w", r.Module, err)
	}
	calls := callsOf(change)
	if len(calls) != 1 {
		return nil, r.unknownFormError()
	}
	body, err := json.Marshal(calls[0].in)
	if err != nil {
		return nil, fmt.Errorf("encode the change of %s: %w", r.Module, err)
	}
	caller, err := r.requester.Current(ctx, r.Store)
	if err != nil {
		return nil, err
	}
	run, audit, err := r.API.(preparer).Prepare(ctx, caller, calls[0].path, body)
	if err != nil {
		return nil, err
	}
	return &preparedChange{change: c, module: r.Module, run: run, audit: audit}, nil
}

// preview plans a release as if the module had the change. c may be nil.
func (c *carriedChange) preview(ctx context.Context, r *runner, in api.ReleaseIn) (api.ReleasePlan, error) {
	pending, err := c.prepare(ctx, r)
	if err != nil {
		return api.ReleasePlan{}, err
	}
	return parent.Transact(ctx, r.releaseClient(c), api.ReleasePreview, in, func(tx pgx.Tx, plan func() (api.ReleasePlan, error)) error {
		if err := pending.try(ctx, tx); err != nil {
			return err
		}
		_, err := plan()
		return err
	})
}

// apply stores the change without a release. then runs in the same transaction. c and then may be nil.
func (c *carriedChange) apply(ctx context.Context, r *runner, then func(pgx.Tx) error) error {
	if !c.isUnapplied() {
		return nil
	}
	pending, err := c.prepare(ctx, r)
	if err != nil {
		return err
	}
	err = r.commit(ctx, func(tx pgx.Tx) error {
		if err := pending.apply(ctx, tx); err != nil {
			return err
		}
		if then == nil {
			return nil
		}
		return then(tx)
	})
	if err != nil {
		pending.forget()
	}
	return err
}

// keepIfHeldBack leaves the change pending if the deploy was held back, so that the remedy's deploy includes it.
func (c *carriedChange) keepIfHeldBack(ctx context.Context, r *runner, failure *api.Error) error {
	heldBack := failure.Code == api.CodeBlocked && !failedBefore(r.Plan)
	if failure.Reason == api.ReasonReleaseFailed {
		release, err := api.ReleaseWatch.Do(ctx, r.API, api.ReleaseWatchIn{ID: r.Releases[0]})
		if err != nil {
			return err
		}
		heldBack = len(release.Written) > 0
	}
	if !heldBack {
		return nil
	}
	if err := c.apply(ctx, r, nil); err != nil {
		return err
	}
	c.HeldBack = true
	return nil
}

func failedBefore(plan *api.ReleasePlan) bool {
	return plan != nil && slices.ContainsFunc(plan.Blocked, func(b api.Blocked) bool { return b.Reason == delivery.RolledBack })
}

// conclude keeps, drops or sets aside the change of an operation that has ended.
func (c *carriedChange) conclude(ctx context.Context, ext *extension.Context, tx pgx.Tx, op *operation) (err error) {
	deployed := op.Error == nil
	if !deployed && len(op.Releases) > 0 {
		deployed, err = releases.TookEffect(ctx, tx, op.Releases[0])
		if err != nil && !api.HasCode(err, api.CodeNotFound) { // its environment may have been removed
			return err
		}
	}
	switch {
	case deployed:
	case c.HeldBack:
		op.note("the change stays pending, and the next deploy of %s includes it", op.Module)
	case c.isApplied() && c.Applied.isEmpty(): // a password was replaced, or the value was already stored
		op.note("the change stays stored")
	case c.isApplied():
		return c.setAside(ctx, ext, tx, op)
	case op.State == api.OperationOverruled, failedBefore(op.Plan):
		op.SetAside = c.id(op)
		return nil
	case c.Source != 0: // it stays set aside
		return nil
	}
	return ext.Secrets.Delete(ctx, tx, changeSecret(op.Module, c.id(op)))
}

func (c *carriedChange) setAside(ctx context.Context, ext *extension.Context, tx pgx.Tx, op *operation) error {
	err := c.Applied.undo(ctx, ext, tx, op.Module)
	if refusal, refused := errors.AsType[*api.Error](err); refused {
		op.note("warning: the change was not undone: %s", refusal.Message)
		return nil
	}
	op.SetAside = c.id(op)
	return err
}

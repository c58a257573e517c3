package operations

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
)

// deployAll reads a commit, builds its modules, applies its mesh.json, and pushes the modules that these concern.
//
// A module's code and entries change together or not at all. Entries are applied after the module's build, and the builds of a module
// that is held back, or of a deploy that ends before its apply, are withdrawn.
type deployAll struct {
	Request  api.DeployAllIn `json:"request"` // with the watched spelling of the repository
	Contents commitReader    `json:"commit"`
	Order    commitOrder     `json:"order"`
	Builder  commitBuilds    `json:"builds"`
	File     commitApplier   `json:"file"`
	Pusher   commitPush      `json:"push"`
	Asked    time.Time       `json:"asked,omitzero"` // when it began to wait for a confirmation
}

// hold is the reason why a module does not serve a commit.
type hold struct {
	Message string `json:"message"`
	Remedy  string `json:"remedy,omitempty"`
	// Deliberate is set for a pin, suspension or rollback.
	Deliberate bool `json:"deliberate,omitempty"`
	// RolledBack is set if the version's release has failed, and was undone.
	RolledBack bool `json:"rolledBack,omitempty"`
}

func (s *service) deployAllMethod() extension.Method {
	options := extension.Options{Validate: extension.Valid(validateDeployAll)} // a commit can affect any module
	return extension.Handle(api.OperationDeployAll, options, func(ctx context.Context, c *extension.MethodContext, in api.DeployAllIn) (api.Operation, error) {
		url, err := builds.SelectRepository(ctx, c.Tx, in.Repository)
		if err != nil {
			return api.Operation{}, err
		}
		in.Repository = url
		status := api.Operation{Kind: api.KindDeployAll, Step: api.DeployPoll, Commit: &api.CommitDeploy{Repository: url, Hash: in.Commit}}
		op, err := s.start(ctx, c, status, &deployAll{Request: in})
		if err != nil {
			return api.Operation{}, err
		}
		return op.Operation, nil
	})
}

func validateDeployAll(in api.DeployAllIn) error {
	switch {
	case !api.IsCommitHash(in.Commit):
		return fmt.Errorf("invalid commit %.60q: expected its full hash of 40 hex digits", in.Commit)
	case in.NoPush && in.Expect != "":
		return errors.New(`"noPush" and "expect" cannot be combined`)
	case in.SoakSeconds != nil && (*in.SoakSeconds < 0 || *in.SoakSeconds > int(api.MaxSoak.Seconds())):
		return errors.New(`"soakSeconds" must be between 0 and a day`)
	}
	return nil
}

func (d *deployAll) advance(ctx context.Context, r *runner) error {
	if r.State == api.OperationConfirming {
		if r.Clock.Now().Sub(d.Asked) < reviewTimeout {
			return errWaiting
		}
		return &api.Error{Code: api.CodeConflict, Message: r.Name() + " was not confirmed within an hour; nothing was pushed", Remedy: "run the command again"}
	}
	run := commitRun{runner: r, deployAll: d}
	step := func(f func(context.Context, commitRun) error) func(context.Context, *runner) error {
		return func(ctx context.Context, _ *runner) error { return f(ctx, run) }
	}
	exclusive := func(f func(context.Context, commitRun) error) func(context.Context, *runner) error {
		return func(ctx context.Context, _ *runner) error {
			if err := d.Order.takeTurn(ctx, run); err != nil {
				return err
			}
			if r.Commit.Newer != "" {
				return nil
			}
			return f(ctx, run)
		}
	}
	return r.resume(ctx, []stage{
		{api.DeployPoll, step(d.Contents.read)},
		{api.DeployCompare, exclusive(d.File.compare)},
		{api.DeployBuild, exclusive(d.Builder.run)},
		{api.DeployApply, exclusive(d.File.apply)},
		{api.DeployPlan, exclusive(d.Pusher.start)},
		{api.DeployRelease, step(d.Pusher.await)},
	}, func() {})
}

// confirm accepts the proposed mesh.json or the planned push.
func (d *deployAll) confirm(ctx context.Context, c *extension.Context, tx pgx.Tx, op *operation, in api.OperationConfirmIn) (accepted bool, _ error) {
	switch result := op.Commit; {
	case result.Proposed != nil && result.Proposed.Hash == in.Hash:
		return true, d.File.accept(ctx, c, tx, op, in.Values)
	case result.Plan != nil && result.Plan.Hash == in.Hash:
		d.Request.Expect = in.Hash
		return true, nil
	}
	isRepeated := in.Hash != "" && in.Hash == d.File.Accepted
	return isRepeated && op.State == api.OperationRunning, nil
}

func (d *deployAll) cleanUp(ctx context.Context, c *extension.Context, tx pgx.Tx, op *operation) error {
	if err := d.Builder.conclude(ctx, c, tx, op, d.Order.Began); err != nil {
		return err
	}
	op.Commit.Proposed = nil
	d.Contents.Sources = nil // later deploys read only the order and the result
	d.Contents.MeshFile = nil
	if d.File.Accepted == "" {
		return nil
	}
	return c.Secrets.Delete(ctx, tx, valuesSecret(op))
}

// commitRun gives each step of a [deployAll] the others' progress.
type commitRun struct {
	*runner
	*deployAll
}

// ask waits for a confirmation, and lets other deploys of the repository run meanwhile.
func (r commitRun) ask() error {
	r.State = api.OperationConfirming
	r.Asked = r.Clock.Now()
	r.Order.HasTurn = false
	return errWaiting
}

// saveWithin stores progress in the transaction of an API call. call must pass that transaction to save, with the changes to make.
func (r commitRun) saveWithin(ctx context.Context, call func(save func(tx pgx.Tx, change func() error) error) error) error {
	var before [2]json.RawMessage
	if err := json.Unmarshal(r.encode(), &before); err != nil {
		return err
	}
	restore := func() error {
		r.Operation = api.Operation{}
		*r.deployAll = deployAll{}
		return errors.Join(json.Unmarshal(before[0], &r.Operation), json.Unmarshal(before[1], r.deployAll))
	}
	err := call(func(tx pgx.Tx, change func() error) error {
		if err := restore(); err != nil { // the transaction may be retried
			return err
		}
		if err := change(); err != nil {
			return err
		}
		return r.service.save(ctx, tx, r.operation)
	})
	if err != nil {
		return cmp.Or(restore(), err)
	}
	r.stored = r.encode()
	return nil
}

// set adds an entry to a map that may be nil.
func set[V any](m *map[string]V, key string, value V) {
	if *m == nil {
		*m = map[string]V{}
	}
	(*m)[key] = value
}

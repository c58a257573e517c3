package delivery

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
)

// RolledBack is the reason code for a module whose pending version failed before.
const RolledBack = "RolledBack"

// Reject records that a release of the module failed. Pushes and deploys hold the module back for as long as it is
// composed as in targets. A version is also held back from all other nodes, unless it was already deployed.
func Reject(ctx context.Context, tx pgx.Tx, module, cause string, targets []splice.State, deployed func(splice.Version) bool) error {
	if err := ForgetRejections(ctx, tx, module); err != nil {
		return err
	}
	for _, target := range targets {
		var digest string
		if version := target.Version(module); !deployed(version) {
			digest = version.Digest()
		}
		err := work.QueueExec(ctx, tx, "record the failed release of module "+module, `
INSERT INTO mesh.rejected_versions (module, node, version, content, cause) SELECT $1, name, $3, $4, $5 FROM mesh.nodes WHERE name = $2`,
			module, target.Node, digest, target.Content(module), cause)
		if err != nil {
			return err
		}
	}
	return nil
}

// ForgetRejections allows the modules' failed versions to be tried again.
func ForgetRejections(ctx context.Context, tx pgx.Tx, modules ...string) error {
	if len(modules) == 0 {
		return nil
	}
	return work.QueueExec(ctx, tx, "forget failed releases", `DELETE FROM mesh.rejected_versions WHERE module = ANY($1)`, slices.Clone(modules))
}

// WidenRejection holds a module's failed version back from a node whatever its resources are. Call it when a replica is
// added, removed, stopped or started: the new login or the missing containers would otherwise count as a correction.
func WidenRejection(ctx context.Context, tx pgx.Tx, module, node string) error {
	return store.Exec(ctx, tx, "update the failed release of module "+module,
		`UPDATE mesh.rejected_versions SET content = '' WHERE module = $1 AND node = $2 AND version <> ''`, module, node)
}

// rejection is a row of mesh.rejected_versions.
type rejection struct{ Module, Node, Version, Content, Cause string }

// Rejections holds the versions whose last release failed, keyed by module.
type Rejections map[string][]rejection

// ReadRejections returns the failed versions of the given modules, or of all if none is given.
func ReadRejections(ctx context.Context, q inventory.Queryer, modules ...string) (Rejections, error) {
	all, err := store.Rows(ctx, q, pgx.RowToStructByPos[rejection], "look up failed releases", `
SELECT module, node, version, content, cause FROM mesh.rejected_versions WHERE $1::text[] IS NULL OR module = ANY($1) ORDER BY node`, modules)
	byModule := Rejections{}
	for _, r := range all {
		byModule[r.Module] = append(byModule[r.Module], r)
	}
	return byModule, err
}

// Find explains why going from last to next would repeat a failed release of the module, or returns nil. Either a release was
// rejected, or the node's host rolled back a push. outcome and cause are the module's in the last push.
func (r Rejections) Find(last Pushed, next splice.State, module, outcome, cause string) *api.Blocked {
	switch {
	case !next.Has(module), len(r[module]) == 0 && outcome != api.NodeRolledBack:
	case !splice.SameModule(last.State, next, module):
		return matchRejection(r[module], next, next.Content(module))
	case outcome == api.NodeRolledBack:
		return failedBefore(module, cause)
	}
	return nil
}

// matchRejection looks for the version in next among one module's failed versions. The module's content includes
// secrets, so that correcting one counts as a change, but it is known only for the failed release's nodes.
func matchRejection(rejections []rejection, next splice.State, content string) *api.Blocked {
	if len(rejections) == 0 {
		return nil
	}
	var elsewhere *api.Blocked
	version := next.Version(rejections[0].Module).Digest()
	for _, r := range rejections {
		matchesByVersion := r.Content == "" && r.Version == version
		switch here := r.Node == next.Node; {
		case here && (r.Content == content || matchesByVersion):
			return failedBefore(r.Module, r.Cause)
		case here && r.Version == version:
			return nil
		case r.Version == version && elsewhere == nil:
			elsewhere = failedBefore(r.Module, r.Cause)
		}
	}
	return elsewhere
}

func failedBefore(module, cause string) *api.Blocked {
	line, _, _ := strings.Cut(cause, "\n")
	return &api.Blocked{
		Module: module, Reason: RolledBack, Message: "its new version failed before: " + line,
		Remedy: "change its source or settings, or try it again: mesh deploy " + module + " --retry",
	}
}

// HoldBack returns next without the changes that would repeat a failed release, and the reasons.
func (r Rejections) HoldBack(last Pushed, next splice.State) (splice.State, []api.Blocked, error) {
	var held []api.Blocked
	result, outcomeOf := next, last.Report.ModuleOutcomes(last.Generation)
	for _, module := range slices.Sorted(maps.Keys(next.Modules)) {
		outcome, cause := outcomeOf(module)
		blocked := r.Find(last, next, module, outcome, cause)
		if blocked == nil {
			continue
		}
		held = append(held, *blocked)
		if !splice.SameModule(last.State, next, module) {
			result = result.WithConsumer(last.State, module)
		}
	}
	if len(held) == 0 {
		return next, nil, nil
	}
	result, err := result.Arranged(next)
	return result, held, err
}

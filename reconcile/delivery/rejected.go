package delivery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/splice"
	"github.com/mesh-control/mesh/reconcile/inventory"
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
		_, err := tx.Exec(ctx, `
INSERT INTO mesh.rejected_versions (module, node, version, content, cause) SELECT $1, name, $3, $4, $5 FROM mesh.nodes WHERE name = $2`,
			module, target.Node, digest, target.Content(module), cause)
		if err != nil {
			return fmt.Errorf("record the failed release of module %s: %w", module, err)
		}
	}
	return nil
}

// ForgetRejections allows the modules' failed versions to be tried again.
func ForgetRejections(ctx context.Context, tx pgx.Tx, modules ...string) error {
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.rejected_versions WHERE module = ANY($1)`, modules); err != nil {
		return fmt.Errorf("forget failed releases: %w", err)
	}
	return nil
}

// WidenRejection holds a module's failed version back from a node whatever its resources are. Call it when a replica is
// added, removed, stopped or started: the new login or the missing containers would otherwise count as a correction.
func WidenRejection(ctx context.Context, tx pgx.Tx, module, node string) error {
	_, err := tx.Exec(ctx, `UPDATE mesh.rejected_versions SET content = '' WHERE module = $1 AND node = $2 AND version <> ''`, module, node)
	if err != nil {
		return fmt.Errorf("update the failed release of module %s: %w", module, err)
	}
	return nil
}

// FindRejection explains why going from last to next would repeat a failed release of the module, or returns nil.
// Either a release was rejected, or the node's host rolled back a push.
func FindRejection(ctx context.Context, q inventory.Queryer, last Pushed, next splice.State, module string) (*api.Blocked, error) {
	if !next.Has(module) {
		return nil, nil
	}
	content := next.Content(module)
	outcome, cause := last.Outcome(module)
	rejected := outcome == api.NodeRolledBack
	if last.Content(module) != content {
		// Content includes secrets, so that correcting one counts as a change. It is known only for the release's nodes.
		err := q.QueryRow(ctx, `
SELECT node <> $2 OR content IN ('', $4), cause FROM mesh.rejected_versions
WHERE module = $1 AND (version = $3 OR node = $2 AND content = $4)
ORDER BY node = $2 DESC LIMIT 1`, module, next.Node, next.Version(module).Digest(), content).Scan(&rejected, &cause)
		if errors.Is(err, pgx.ErrNoRows) {
			return nil, nil
		}
		if err != nil {
			return nil, fmt.Errorf("look up failed releases of module %s: %w", module, err)
		}
	}
	if !rejected {
		return nil, nil
	}
	line, _, _ := strings.Cut(cause, "\n")
	return &api.Blocked{
		Module: module, Reason: RolledBack, Message: "this version failed before: " + line,
		Remedy: "change its source or settings, or try it again: mesh deploy " + module + " --retry",
	}, nil
}

// HoldBackRejected returns next without the changes that would repeat a failed release, and the reasons.
func HoldBackRejected(ctx context.Context, q inventory.Queryer, last Pushed, next splice.State) (splice.State, []api.Blocked, error) {
	var held []api.Blocked
	result := next
	for _, module := range slices.Sorted(maps.Keys(next.Modules)) {
		blocked, err := FindRejection(ctx, q, last, next, module)
		if err != nil {
			return next, nil, err
		}
		if blocked == nil {
			continue
		}
		held = append(held, *blocked)
		if last.Content(module) != next.Content(module) {
			result = result.WithConsumer(last.State, module)
		}
	}
	if len(held) == 0 {
		return next, nil, nil
	}
	result, err := result.Arranged(next)
	return result, held, err
}

// readStatusesWithRejections is like readNodeStatuses, but also lists a module as blocked if its unpushed version failed.
func readStatusesWithRejections(ctx context.Context, q inventory.Queryer, names []string) ([]nodeStatus, error) {
	all, err := readNodeStatuses(ctx, q, names)
	if err != nil {
		return nil, err
	}
	var failed []string
	if err := q.QueryRow(ctx, `SELECT ARRAY(SELECT DISTINCT module FROM mesh.rejected_versions)`).Scan(&failed); err != nil {
		return nil, fmt.Errorf("list the modules with failed releases: %w", err)
	}
	for i, f := range all {
		if f.Hash == f.PushedHash || !slices.ContainsFunc(failed, func(module string) bool { return f.Composed[module] != "" }) {
			continue
		}
		held, err := unpushedRejections(ctx, q, f.Name)
		if err != nil {
			return nil, err
		}
		all[i].Blocked = append(all[i].Blocked, held...)
	}
	return all, nil
}

func unpushedRejections(ctx context.Context, q inventory.Queryer, node string) ([]api.Blocked, error) {
	last, err := ReadPushed(ctx, q, node)
	if err != nil {
		return nil, err
	}
	next, err := ReadComposed(ctx, q, node)
	if err != nil {
		return nil, err
	}
	_, held, err := HoldBackRejected(ctx, q, last, next)
	return slices.DeleteFunc(held, func(b api.Blocked) bool { return last.Content(b.Module) == next.Content(b.Module) }), err
}

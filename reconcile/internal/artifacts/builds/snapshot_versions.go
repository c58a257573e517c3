package builds

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// A module retains the snapshots that are deployed, and those of its last uploads and successful builds.
const (
	retainedUploads = 3
	retainedBuilds  = 2 * api.DefaultKeep
)

// pushedManifests extends [extension.Declarations], which has been released and so cannot gain a method.
type pushedManifests interface {
	PushedManifests(ctx context.Context, q extension.Queryer, module string) ([]string, error)
}

// deployedCommits returns the commits of a module that the nodes were last sent, or else the last one that ran.
func deployedCommits(ctx context.Context, c *extension.MethodContext, module string) (commits []string, _ error) {
	declarations, ok := c.Declarations.(pushedManifests)
	if !ok { // a controller without delivery deploys nothing
		return nil, nil
	}
	digests, err := declarations.PushedManifests(ctx, c.Tx, module)
	if err != nil {
		return nil, err
	}
	manifests, err := inventory.Documents(ctx, c.Tx, digests)
	if err != nil {
		return nil, err
	}
	for digest := range manifests {
		commits = append(commits, manifests[digest].Source.Commit)
	}
	return commits, nil
}

func showSnapshots(ctx context.Context, c *extension.MethodContext, in api.ModuleRef) (out api.ModuleSnapshots, err error) {
	if out.Caller = c.Caller.Name; in.Module == "" {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: "the module's name is missing"}
	}
	if out.Newest, err = newestSnapshot(ctx, c.Tx, in.Module); err != nil {
		return out, err
	}
	commits, err := deployedCommits(ctx, c, in.Module)
	if err != nil {
		return out, err
	}
	out.Deployed, err = querySnapshotVersions(ctx, c.Tx, out.Newest, `commit = ANY($3)`, commits)
	return out, err
}

// UndeployedSnapshots returns the newest snapshots that an operator has uploaded, and that no node was sent.
func UndeployedSnapshots(ctx context.Context, c *extension.MethodContext, operator string) (found []api.Snapshot, _ error) {
	watched, err := listSnapshots(ctx, c.Tx, "")
	if err != nil {
		return nil, err
	}
	for _, snapshot := range watched {
		if snapshot.By != operator {
			continue
		}
		shown, err := showSnapshots(ctx, c, api.ModuleRef{Module: snapshot.Module})
		if err != nil {
			return nil, err
		}
		deployed := slices.ContainsFunc(shown.Deployed, func(s api.Snapshot) bool { return s.Digest == snapshot.Digest })
		if !deployed && shown.Newest.Commit != "" { // earlier releases stored no commit to compare
			found = append(found, snapshot)
		}
	}
	return found, nil
}

// newestSnapshot returns a module's watched snapshot with its commit and checkout, or the zero value.
func newestSnapshot(ctx context.Context, q inventory.Queryer, module string) (api.Snapshot, error) {
	watched, err := listSnapshots(ctx, q, module)
	if err != nil {
		return api.Snapshot{}, err
	}
	if len(watched) == 0 {
		return api.Snapshot{}, nil
	}
	versions, err := querySnapshotVersions(ctx, q, watched[0], `(digest, stored_at) = ($3, $4)`, watched[0].Digest, watched[0].Stored)
	if err != nil {
		return api.Snapshot{}, err
	}
	if len(versions) == 0 {
		return watched[0], nil
	}
	return versions[0], nil
}

// SnapshotCommit returns the commit under which the git server serves an uploaded archive, or "" if that is unknown.
func SnapshotCommit(ctx context.Context, q inventory.Queryer, module, digest string) (string, error) {
	versions, err := querySnapshotVersions(ctx, q, api.Snapshot{Module: module}, `retained AND digest = $3`, digest)
	if err != nil {
		return "", err
	}
	if len(versions) == 0 {
		return "", nil
	}
	return versions[0].Commit, nil
}

// querySnapshotVersions returns the versions of a snapshot that meet a condition, newest first. Its arguments start at $3.
func querySnapshotVersions(ctx context.Context, q inventory.Queryer, of api.Snapshot, condition string, args ...any) ([]api.Snapshot, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[api.Snapshot], "list the snapshots of "+of.Module, `
SELECT module, $2::text, origin, digest, coalesce(checkout_by, stored_by), stored_at, commit, checkout FROM catalogue.snapshot_versions
WHERE module = $1 AND `+condition+` ORDER BY stored_at DESC`, append([]any{of.Module, of.Repository}, args...)...)
}

// checkSnapshotReplaceable refuses an upload whose client has not compared its directory with the newest snapshot.
func checkSnapshotReplaceable(newest api.Snapshot, in api.SnapshotPart, caller string) error {
	isReleasedClient := in.Checkout == nil && in.Origin == newest.Origin
	switch {
	case in.Digest == newest.Digest:
	case in.After != "" && in.After != newest.Digest:
		return &api.Error{
			Code: api.CodeConflict, Message: "the snapshot of " + in.Module + " was replaced or removed during this upload", Remedy: "run the command again",
		}
	case isReleasedClient && newest.Checkout != nil && newest.By != caller:
		return &api.Error{
			Code:    api.CodeConflict,
			Message: fmt.Sprintf("%s has uploaded %s since, and this client cannot check that your directory has that work", newest.By, in.Module),
			Remedy:  "upgrade the mesh command, and run it again",
		}
	}
	return nil
}

// useSnapshot makes a complete archive the module's newest snapshot, in place of previous.
func useSnapshot(ctx context.Context, c *extension.MethodContext, previous api.Snapshot, in api.SnapshotPart) error {
	if previous.Digest != "" && previous.Commit == "" { // an earlier release stored it
		if err := recordSnapshotVersion(ctx, c, in.Module, nil); err != nil {
			return err
		}
	}
	if _, err := c.Tx.Exec(ctx, `SELECT catalogue.request_use_snapshot($1, $2, $3, $4)`, in.Module, in.Digest, in.Origin, c.Caller.Name); err != nil {
		return err
	}
	if err := recordSnapshotVersion(ctx, c, in.Module, in.Checkout); err != nil {
		return err
	}
	return pruneSnapshotVersions(ctx, c, in.Module)
}

// recordSnapshotVersion stores the commit and the checkout of a module's newest snapshot.
func recordSnapshotVersion(ctx context.Context, c *extension.MethodContext, module string, checkout *api.Checkout) error {
	var digest string
	var commit upload.Commit
	err := c.Tx.QueryRow(ctx, `SELECT digest, origin, stored_by, stored_at FROM catalogue.snapshots WHERE module = $1`, module).
		Scan(&digest, &commit.Origin, &commit.By, &commit.Time)
	if err != nil {
		return err
	}
	hash, err := commit.Hash(catalogue.ReadSnapshot(ctx, c.Tx, module, digest))
	if err != nil {
		return err
	}
	_, err = c.Tx.Exec(ctx, `
SELECT catalogue.request_record_snapshot($1, $2,
  (SELECT commit FROM mesh.builds WHERE module = $1 AND digest <> '' ORDER BY requested_at DESC LIMIT 1), $3, $4)`, module, hash, checkout, c.Caller.Name)
	return err
}

func pruneSnapshotVersions(ctx context.Context, c *extension.MethodContext, module string) error {
	deployed, err := deployedCommits(ctx, c, module)
	if err != nil {
		return err
	}
	_, err = c.Tx.Exec(ctx, `
SELECT catalogue.request_retain_snapshots($1, $2::text[]
  || ARRAY(SELECT commit FROM catalogue.snapshot_versions WHERE module = $1 ORDER BY stored_at DESC LIMIT $3)
  || ARRAY(SELECT commit FROM mesh.builds WHERE module = $1 AND digest <> '' GROUP BY commit ORDER BY max(requested_at) DESC LIMIT $4))`,
		module, deployed, retainedUploads, retainedBuilds)
	return err
}

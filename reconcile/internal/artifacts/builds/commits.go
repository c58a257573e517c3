package builds

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// Commits returns the descriptions that the catalogue has of the given commits, keyed by hash.
func Commits(ctx context.Context, q inventory.Queryer, hashes []string) (map[string]api.Commit, error) {
	commits := map[string]api.Commit{}
	if len(hashes) == 0 {
		return commits, nil
	}
	rows, err := q.Query(ctx, `SELECT hash, subject, author, committed_at FROM catalogue.commits WHERE hash = ANY($1)`, hashes)
	if err == nil {
		var c api.Commit
		_, err = pgx.ForEachRow(rows, []any{&c.Hash, &c.Subject, &c.Author, &c.At}, func() error {
			commits[c.Hash] = c
			return nil
		})
	}
	if err != nil {
		return nil, fmt.Errorf("read commit descriptions: %w", err)
	}
	return commits, describeSnapshotCommits(ctx, q, hashes, commits)
}

// describeSnapshotCommits replaces the description of each snapshot with that of its checkout.
func describeSnapshotCommits(ctx context.Context, q inventory.Queryer, hashes []string, commits map[string]api.Commit) error {
	checkouts, err := store.Value[map[string]api.Checkout](ctx, q, "read the checkouts of snapshots", `
SELECT jsonb_object_agg(commit, checkout - 'edits') FROM catalogue.snapshot_versions WHERE commit = ANY($1) AND checkout ? 'head'`, hashes)
	if err != nil {
		return err
	}
	for hash, c := range checkouts {
		commits[hash] = api.Commit{Hash: hash, Head: c.Head, Dirty: c.Dirty, Subject: c.Subject, Author: c.Author, At: c.At}
	}
	return nil
}

// CommitsOfManifests describes the commits that manifests were built from, keyed by the manifest's digest.
func CommitsOfManifests(ctx context.Context, q inventory.Queryer, digests []string) (map[string]api.Commit, error) {
	manifests, err := inventory.Documents(ctx, q, digests)
	if err != nil {
		return nil, err
	}
	var hashes []string
	for digest := range manifests {
		hashes = append(hashes, manifests[digest].Source.Commit)
	}
	described, err := Commits(ctx, q, hashes)
	if err != nil {
		return nil, err
	}
	commits := map[string]api.Commit{}
	for digest := range manifests {
		commit := described[manifests[digest].Source.Commit]
		commit.Hash = manifests[digest].Source.Commit
		commits[digest] = commit
	}
	return commits, nil
}

// Newest returns the most recently requested build of each module that has one, without its phases. It skips candidates.
func Newest(ctx context.Context, q inventory.Queryer, modules []string) (map[string]*api.Build, error) {
	found, err := queryBuilds(ctx, q, `
WHERE id = ANY(ARRAY(
  SELECT (SELECT id FROM mesh.builds WHERE module = name AND purpose <> 'candidate' ORDER BY requested_at DESC LIMIT 1) FROM unnest($1::text[]) name))`, modules)
	if err != nil {
		return nil, err
	}
	newest := make(map[string]*api.Build, len(found))
	for i := range found {
		found[i].Phases = nil
		newest[found[i].Module] = &found[i]
	}
	return newest, nil
}

// recentBuilds is how many builds [RecentManifests] considers.
const recentBuilds = 200

// RecentManifests returns the digests of the manifests that a module's latest builds produced.
func RecentManifests(ctx context.Context, q inventory.Queryer, module string) (digests []string, err error) {
	return store.Value[[]string](ctx, q, "list the manifests of module "+module,
		`SELECT ARRAY(SELECT digest FROM mesh.builds WHERE module = $1 AND digest <> '' ORDER BY requested_at DESC LIMIT $2)`,
		module, recentBuilds)
}

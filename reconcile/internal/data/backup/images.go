package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

// releasesSQL lists the module versions that nodes run, are pinned to, or can roll back to. Each row has a
// module name, a manifest digest and two flags. The first flag marks the module's current manifest. The
// second, "required", is false if the version is needed only for a rollback.
const releasesSQL = `
WITH used (module, digest, required) AS (
  SELECT key, value, NOT EXISTS (SELECT FROM mesh.declarations l WHERE l.node = d.node AND (l.epoch, l.generation) > (d.epoch, d.generation))
  FROM mesh.declarations d JOIN mesh.standing_declarations USING (node, epoch, generation),
    jsonb_each_text(CASE jsonb_typeof(body -> 'modules') WHEN 'object' THEN body -> 'modules' END)
  UNION ALL SELECT module, pinned, true FROM mesh.assignments
  UNION ALL SELECT module, pinned, true FROM mesh.drained_assignments
  UNION ALL SELECT module, assignment ->> 'at', true FROM mesh.reservations WHERE ended_at IS NULL
)
SELECT module, digest, (module, digest) IN (SELECT module, digest FROM mesh.manifests), bool_or(required)
FROM used JOIN mesh.manifest_documents USING (module, digest) GROUP BY module, digest ORDER BY module, digest`

// moduleVersionsToBackUp returns the module versions that are deployed, pinned or kept for rollback. A backup
// should include their images.
//
// It fails if the registry lacks a deployed or pinned version. A missing rollback version is skipped.
func moduleVersionsToBackUp(ctx context.Context, q inventory.Queryer, client *registry.Client) ([]backupfile.Release, error) {
	rows, err := q.Query(ctx, releasesSQL)
	if err != nil {
		return nil, fmt.Errorf("list deployed and pinned module versions: %w", err)
	}
	var releases []backupfile.Release
	var r backupfile.Release
	var required bool
	_, err = pgx.ForEachRow(rows, []any{&r.Module, &r.Digest, &r.Current, &required}, func() error {
		lacks, err := client.MissingContent(ctx, registry.ManifestRepository(r.Module), r.Digest)
		switch {
		case err != nil:
			return registryUnavailableError(err)
		case len(lacks) == 0:
			releases = append(releases, r)
		case required:
			return &api.Error{
				Code: api.CodeConflict, Message: fmt.Sprintf("the registry lacks a deployed or pinned release of %s: %s", r.Module, strings.Join(lacks, ", ")),
				Remedy: "mesh build " + r.Module + ", then unpin and push it; or back up without --images",
			}
		}
		return nil
	})
	return releases, err
}

func registryUnavailableError(err error) error {
	return &api.Error{Code: api.CodeUnavailable, Message: "the registry is not responding: " + err.Error(), Remedy: "mesh registry ls"}
}

// addImagesToSummary records the names of imported images in a backup's summary. If includeImages is set, it
// also records the module versions in use.
func addImagesToSummary(ctx context.Context, tx pgx.Tx, client *registry.Client, summary *backupfile.Summary, includeImages bool) error {
	if !includeImages && len(summary.Held) == 0 {
		return nil // this backup contains no registry content
	}
	mappings, err := client.Mappings(ctx)
	if err != nil {
		return err
	}
	for _, mapping := range mappings {
		summary.Mappings = append(summary.Mappings, mapping.Name)
	}
	if !includeImages {
		return nil
	}
	summary.Releases, err = moduleVersionsToBackUp(ctx, tx, client)
	rebuilt := []backupfile.Module{}
	for _, m := range summary.Rebuilt {
		if slices.Contains(summary.Releases, backupfile.Release{Module: m.Module, Digest: m.Digest, Current: true}) {
			summary.Included = append(summary.Included, m)
		} else {
			rebuilt = append(rebuilt, m)
		}
	}
	summary.Rebuilt = rebuilt
	return err
}

// CheckMissingPin is the name of a self-check. It warns if, after a restore, a module is pinned to a version
// that the registry no longer has.
const CheckMissingPin = "backup.missing-pin"

// findMissingPinnedVersions finds the pinned module versions that the registry of a restored mesh lacks.
func (b *Backup) findMissingPinnedVersions(ctx context.Context, q inventory.Queryer) ([]api.Finding, error) {
	rows, err := q.Query(ctx, `
SELECT module, pinned, array_agg(node ORDER BY node) FROM mesh.assignments
WHERE pinned IS NOT NULL AND EXISTS (SELECT FROM mesh.epochs WHERE epoch > $1) GROUP BY module, pinned ORDER BY module, pinned`, FirstEpoch)
	if err != nil {
		return nil, fmt.Errorf("list pinned module versions: %w", err)
	}
	pins, err := pgx.CollectRows(rows, pgx.RowToStructByPos[struct {
		Module, Digest string
		Nodes          []string
	}])
	if err != nil || len(pins) == 0 {
		return nil, err
	}
	store, err := b.config.Registry(ctx, q)
	if err != nil {
		return nil, err
	}
	defer store.Close()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	var findings []api.Finding
	for _, pin := range pins {
		lacks, err := store.MissingContent(ctx, registry.ManifestRepository(pin.Module), pin.Digest)
		if err != nil {
			return findings, fmt.Errorf("look up pinned module versions in the registry: %w", err)
		}
		if len(lacks) > 0 {
			findings = append(findings, api.Finding{
				Check: CheckMissingPin, Severity: extension.SeverityWarning, Count: len(pin.Nodes),
				Message: fmt.Sprintf("%s is pinned to %s on %s, but the registry lacks that version", pin.Module, pin.Digest, strings.Join(pin.Nodes, ", ")),
				Fix:     fmt.Sprintf("mesh build %s, then mesh assign %s --node %s --latest", pin.Module, pin.Module, pin.Nodes[0]),
			})
		}
	}
	return findings, nil
}

package appbackup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
)

// lostRevision replaces the number of a config that is not retained. A rollback to it is refused, whereas its old number could
// select another config.
const lostRevision = -1

// captureHistory adds a module's releases to the version of its removal's restore point. They thus expire and are erased with it.
func (s *service) captureHistory(ctx context.Context, tx pgx.Tx, module, id string) error {
	record, err := s.readVersion(ctx, tx, module, id)
	if err != nil {
		return err
	}
	if record == nil {
		return nil
	}
	history := &moduleversion.History{Configs: map[int]map[string]moduleversion.Variable{}}
	if history.Releases, err = releases.Export(ctx, tx, module); err != nil {
		return err
	}
	digests := map[string]bool{}
	history.EachVersion(func(v *parts.Version) { digests[v.Manifest] = true })
	if history.Manifests, err = inventory.Documents(ctx, tx, slices.Collect(maps.Keys(digests))); err != nil {
		return err
	}
	for _, revision := range revisionsByLastUse(history) {
		config, err := s.Secrets.ExportConfig(ctx, tx, module, revision)
		if _, isLost := errors.AsType[*api.Error](err); isLost {
			continue
		}
		if err != nil {
			return err
		}
		history.Configs[revision] = config
	}
	record.History = history
	return s.storeVersion(ctx, tx, id, record)
}

// restoreHistory returns its releases and their configs to a removed module, unless its name has a history again.
func (s *service) restoreHistory(ctx context.Context, c *extension.Context, tx pgx.Tx, record *moduleversion.Record) error {
	history := record.History
	if history == nil {
		return nil
	}
	hasHistory, err := releases.Exist(ctx, tx, record.Module)
	if err != nil {
		return err
	}
	if hasHistory {
		return nil
	}
	for digest, manifest := range history.Manifests {
		if err := inventory.RecordEarlierManifest(ctx, tx, digest, manifest); err != nil {
			return err
		}
	}
	// The config that ran last comes last, so that the restore of the version finds it unchanged.
	renumbered := map[int]int{}
	for _, revision := range revisionsByLastUse(history) {
		config, retained := history.Configs[revision]
		if !retained {
			renumbered[revision] = lostRevision
			continue
		}
		if err := s.Secrets.ImportConfig(ctx, c, tx, record.Module, config); err != nil {
			return err
		}
		if renumbered[revision], err = inventory.CurrentConfig(ctx, tx, record.Module); err != nil {
			return err
		}
	}
	history.EachVersion(func(v *parts.Version) { v.Config.Own = renumbered[v.Config.Own] })
	return releases.Import(ctx, tx, record.Module, history.Releases)
}

// revisionsByLastUse returns the revisions of the config that a history names, with the most recently used one last.
func revisionsByLastUse(history *moduleversion.History) []int {
	lastUse, position := map[int]int{}, 0
	history.EachVersion(func(v *parts.Version) {
		position++
		lastUse[v.Config.Own] = position
	})
	return slices.SortedFunc(maps.Keys(lastUse), func(a, b int) int { return cmp.Compare(lastUse[a], lastUse[b]) })
}

package state

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

var containerCounts = list[schema.MeshCount]{
	kind: "count", identity: []string{"module", "container"}, removal: "returns to the number that the module declares",
	module: func(e schema.MeshCount) string { return e.Module },
	name:   func(entry schema.MeshCount) string { return entry.Module + "/" + entry.Container },
	put:    putCount, remove: removeCount,
}

func putCount(ctx context.Context, c *extension.MethodContext, entry schema.MeshCount) error {
	if err := checkScalable(ctx, c.Tx, entry); err != nil {
		return err
	}
	counts, err := readOtherCounts(ctx, c.Tx, entry)
	if err != nil {
		return err
	}
	counts.Copies[entry.Container] = entry.Count
	if entry.ShareVolumes {
		counts.Sharing = sortedSet(append(counts.Sharing, entry.Container))
	}
	return capacity.BookCounts(ctx, c.Context, c.Tx, entry.Module, counts)
}

func removeCount(ctx context.Context, c *extension.MethodContext, entry schema.MeshCount) error {
	counts, err := readOtherCounts(ctx, c.Tx, entry)
	if err != nil {
		return err
	}
	return capacity.BookCounts(ctx, c.Context, c.Tx, entry.Module, counts)
}

// readOtherCounts returns the counts of the entry's module, without its container.
func readOtherCounts(ctx context.Context, tx pgx.Tx, entry schema.MeshCount) (api.ContainerCounts, error) {
	stored, err := inventory.Counts(ctx, tx, entry.Module)
	if err != nil {
		return api.ContainerCounts{}, err
	}
	others := api.ContainerCounts{Copies: map[string]int{}, Sharing: without(stored.Sharing, []string{entry.Container})}
	maps.Copy(others.Copies, stored.Copies)
	delete(others.Copies, entry.Container)
	return others, nil
}

// checkScalable accepts any container of a module that has no build yet. Composition checks ports and volumes.
func checkScalable(ctx context.Context, tx pgx.Tx, entry schema.MeshCount) error {
	if ownmodules.Has(entry.Module) {
		return &api.Error{Code: api.CodeInvalidInput, Message: "the module is part of Mesh, and runs once on a node", Remedy: "delete the entry"}
	}
	if entry.Count == 1 && entry.ShareVolumes { // a later mesh scale must ask again
		return &api.Error{Code: api.CodeInvalidInput, Message: "one copy shares no volume", Remedy: `remove "share-volumes"`}
	}
	manifests, err := inventory.Manifests(ctx, tx)
	if err != nil {
		return err
	}
	newest, built := manifests[entry.Module]
	if declared := copies.Count(newest.Document.Resources); built && declared[entry.Container] == 0 {
		return &api.Error{
			Code: api.CodeInvalidInput, Message: "the newest build has no such long-running container",
			Remedy: "its containers are: " + strings.Join(slices.Sorted(maps.Keys(declared)), ", "),
		}
	}
	for _, r := range newest.Document.Resources {
		if _, isVM := vm.ConfigOf(r); isVM && r.ID == entry.Container && entry.Count > 1 {
			return &api.Error{Code: api.CodeInvalidInput, Message: "copies cannot share the disk of a virtual machine", Remedy: "delete the entry"}
		}
	}
	return nil
}

func (s *snapshot) readCounts(ctx context.Context, tx pgx.Tx) error {
	all, err := inventory.AllCounts(ctx, tx)
	if err != nil {
		return err
	}
	for module, counts := range all {
		for container, count := range counts.Copies {
			s.counts = append(s.counts, schema.MeshCount{Module: module, Container: container, Count: count, ShareVolumes: slices.Contains(counts.Sharing, container)})
		}
	}
	return nil
}

func (d *changeSet) diffCounts(current, wanted []schema.MeshCount) {
	for _, entry := range wanted {
		if !slices.Contains(current, entry) {
			d.modules = append(d.modules, entry.Module)
		}
	}
	// Each entry books capacity by itself, so the decreases must come first.
	before := map[string]int{}
	for _, entry := range current {
		before[containerCounts.name(entry)] = entry.Count
	}
	growth := func(entry schema.MeshCount) int {
		if count, isSet := before[containerCounts.name(entry)]; isSet {
			return entry.Count - count
		}
		return entry.Count - 1
	}
	wanted = slices.Clone(wanted)
	slices.SortStableFunc(wanted, func(a, b schema.MeshCount) int { return growth(a) - growth(b) })
	containerCounts.diff(d, current, wanted)
}

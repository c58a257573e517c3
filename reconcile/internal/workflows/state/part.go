package state

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
	"github.com/mesh-control/mesh/schema"
)

// filePart applies a [parent.Part].
type filePart parent.Part

func (p filePart) load() (*document, error) {
	d, err := decodeMeshFile((*builds.MeshFile)(p.File))
	if err != nil {
		return nil, err
	}
	d.part = p
	if p.BuildVariables == nil {
		return d, nil
	}
	selected := reject(d.variables, func(v variable) bool { return !p.isBuildVariable(v) })
	return &document{Schema: d.Schema, variables: selected, files: d.files, commit: d.commit, origin: d.origin, part: p}, nil
}

func (p filePart) isBuildVariable(v variable) bool {
	listed := p.BuildVariables[v.Config.Module]
	return listed != nil && !v.Config.Previews && (buildrules.IsPublicVariable(v.Name) || slices.Contains(listed, v.Name))
}

func (p filePart) holds(kind, module string) bool { return p.Held[module] && kind != "password" }

// hideHeld removes the entries of the held modules from both sides of a comparison.
func (p filePart) hideHeld(current snapshot, wanted schema.Mesh) (snapshot, schema.Mesh) {
	if len(p.Held) == 0 {
		return current, wanted
	}
	current.assignments = withoutModules(current.assignments, p.Held, func(a api.Assignment) string { return a.Module })
	wanted.Assignments = withoutModules(wanted.Assignments, p.Held, func(a schema.MeshAssignment) string { return a.Module })
	placed := func(placement schema.MeshPlacement) string { return placement.Module }
	current.placements = withoutModules(current.placements, p.Held, placed)
	wanted.Placements = withoutModules(wanted.Placements, p.Held, placed)
	current.shares = withoutModules(current.shares, p.Held, shares.module)
	wanted.Shares = withoutModules(wanted.Shares, p.Held, shares.module)
	current.counts = withoutModules(current.counts, p.Held, containerCounts.module)
	wanted.Counts = withoutModules(wanted.Counts, p.Held, containerCounts.module)
	current.domains = withoutModules(current.domains, p.Held, domains.module)
	wanted.Domains = withoutModules(wanted.Domains, p.Held, domains.module)
	return current, wanted
}

// withoutModules keeps a list nil or not, because only a nil one is left unmanaged.
func withoutModules[E any](entries []E, modules map[string]bool, moduleOf func(E) string) []E {
	return slices.DeleteFunc(slices.Clone(entries), func(entry E) bool { return modules[moduleOf(entry)] })
}

// EntriesByModule returns, for each module that a mesh.json names, a text that changes with its entries and their encrypted values.
func EntriesByModule(file *builds.MeshFile) (map[string]string, error) {
	d, err := decodeMeshFile(file)
	if err != nil {
		return nil, err
	}
	texts := map[string]string{}
	add := func(module string, entry ...any) {
		text, _ := json.Marshal(entry) // it was read from JSON
		texts[module] += string(text)
	}
	for _, e := range d.Assignments {
		add(e.Module, e)
	}
	for _, e := range d.Placements {
		add(e.Module, e)
	}
	for _, e := range d.Shares {
		add(e.Module, e)
	}
	for _, e := range d.Counts {
		add(e.Module, e)
	}
	for _, e := range d.Domains {
		add(e.Module, e)
	}
	for _, e := range d.Paths {
		add(e.Module, e)
	}
	for _, e := range d.Grants {
		add(e.Module, e)
	}
	for _, e := range d.AllowedAddresses {
		add(selectedModule(routesOfList(e)), e)
	}
	for _, e := range d.ForwardAuth {
		add(selectedModule(routesOfAuth(e)), e)
	}
	for _, module := range d.Stopped {
		add(module, "stopped")
	}
	for _, e := range d.Secrets {
		add(e.Module, e, d.files.Digest(e.From))
	}
	for _, e := range d.variables {
		add(e.Config.Module, e.Name, e.Value, d.files.Digest(e.From))
	}
	return texts, nil
}

// Unapplied returns the modules whose entries in the watched mesh.json have changed since it was last applied. A removal counts only if
// isCommitOf is set and accepts the file's last change for its module, because nobody may ever prune it.
func Unapplied(ctx context.Context, c *extension.Context, isCommitOf func(module, commit string) bool) (map[string]bool, error) {
	file, err := builds.ReadMeshFile(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	modules := map[string]bool{}
	if file == nil || file.Error != "" {
		return modules, nil
	}
	desired, err := decodeMeshFile(file)
	if _, invalid := errors.AsType[*api.Error](err); invalid {
		return modules, nil
	}
	if err != nil {
		return nil, err
	}
	var changes changeSet
	err = c.Transact(ctx, func(tx pgx.Tx) (err error) {
		changes, err = compareWith(ctx, &extension.MethodContext{Context: c, Tx: tx, Caller: unrestricted("")}, desired)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("compare the mesh with its mesh.json: %w", err)
	}
	for _, change := range changes.summary {
		isNew := isCommitOf != nil && isCommitOf(change.Module, file.Commit)
		isStated := !change.Reverts && change.Action != api.StateRemove
		if isStated || (isNew && change.Action == api.StateRemove) {
			modules[change.Module] = true
		}
	}
	return modules, nil
}

package appbackup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// PlanCopy finds the container of a `mesh cp`, and the data that has its path. An upload can go only where backups reach, which
// is also what outlives a deploy. The module may be stopped. For a path outside the data, data has no name.
func PlanCopy(ctx context.Context, tx pgx.Tx, in api.TunnelCopyIn) (data api.BackupPart, grant command.TunnelGrant, _ error) {
	p, err := newPlanner(ctx, tx, settings{})
	if err != nil {
		return data, grant, err
	}
	node, err := p.chooseReplica(in.Target)
	if err != nil {
		return data, grant, err
	}
	if err := cmp.Or(p.CheckNodes(node), moduledata.CheckNotHeld(ctx, tx, in.Module)); err != nil {
		return data, grant, err
	}
	manifest := p.Deployed[in.Module][node]
	mounted := p.MountedFiles(in.Module, node, manifest)
	if grant, err = locateCopy(in, manifest, mounted); err != nil {
		return data, grant, err
	}
	for i, nested := range grant.Copy.Nested {
		if nested.Source == "" {
			continue
		}
		grant.Copy.Nested[i].Source, err = resolvePath(ctx, tx, in.Module, node, nested.Source)
		if err != nil {
			return data, grant, err
		}
	}
	if in.Upload { // refuses data that is incomplete or superseded
		if _, err := p.dataToSave(in.Module); err != nil {
			return data, grant, err
		}
	}
	data = api.BackupPart{Kind: api.PartVolume, Name: grant.Copy.Volume, Node: node}
	if grant.Copy.Source != "" {
		data = api.BackupPart{Kind: api.PartPath, Name: grant.Copy.Source, Node: node}
		grant.Copy.Source, err = resolvePath(ctx, tx, in.Module, node, grant.Copy.Source)
	}
	return data, grant, err
}

func (p *planner) chooseReplica(t api.Target) (string, error) {
	switch nodes := slices.Sorted(maps.Keys(p.Deployed[t.Module])); {
	case len(nodes) == 0:
		return "", &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("no module %.70s is deployed", t.Module), Remedy: "mesh status"}
	case slices.Contains(nodes, t.Node), t.Node == "" && len(nodes) == 1:
		return cmp.Or(t.Node, nodes[0]), nil
	default:
		return "", &api.Error{Code: api.CodeInvalidInput, Message: t.Module + " runs on " + strings.Join(nodes, ", "), Remedy: "choose one: --node " + nodes[0]}
	}
}

// locateCopy chooses among the containers. It prefers those that have the path in the module's data, if they agree on the place.
func locateCopy(in api.TunnelCopyIn, manifest schema.Manifest, data []api.BackupPart) (none command.TunnelGrant, _ error) {
	var all, inData []command.TunnelGrant
	var names, places []string
	for _, r := range manifest.Resources {
		if r.Type != schema.TypeContainer || r.ID != cmp.Or(copies.Original(in.Resource), r.ID) {
			continue
		}
		mounts := mountsOf(r, data)
		grant := command.TunnelGrant{Resource: in.Module + "/" + cmp.Or(strings.TrimSuffix(in.Resource, ".1"), r.ID), Copy: mounts.locate(in)}
		if all, names = append(all, grant), append(names, grant.Resource); grant.Copy.Within != "" {
			inData = append(inData, grant)
		}
		for _, target := range slices.Sorted(maps.Keys(mounts)) {
			if mounts[target].within != "" && !slices.Contains(places, target) {
				places = append(places, target)
			}
		}
	}
	differs := func(g command.TunnelGrant) bool {
		first := inData[0].Copy
		return g.Copy.Volume != first.Volume || g.Copy.Source != first.Source || g.Copy.Within != first.Within
	}
	switch {
	case len(all) == 0:
		return none, &api.Error{Code: api.CodeNotFound, Message: strings.TrimSpace(in.Module + " has no container " + in.Resource), Remedy: "mesh ps " + in.Module}
	case len(inData) > 0 && !slices.ContainsFunc(inData, differs):
		return inData[0], nil
	case len(inData) == 0 && in.Upload:
		remedy := "add a volume with mesh volume add " + in.Module + " DIRECTORY, and deploy it"
		if len(places) > 0 {
			remedy = "copy to " + strings.Join(places, " or ") + "; or " + remedy
		}
		return none, &api.Error{
			Code: api.CodeInvalidInput, Remedy: remedy,
			Message: fmt.Sprintf("%s is not in a writable volume or data directory of %s, so a deploy could lose the files", in.Path, in.Module),
		}
	case len(all) > 1:
		return none, &api.Error{Code: api.CodeInvalidInput, Message: in.Module + " has several containers", Remedy: "choose one: " + strings.Join(names, ", or ")}
	}
	return all[0], nil
}

// dataPlace is a name within a volume or data directory. It is zero for a mount of anything else.
type dataPlace struct{ volume, source, within string }

// containerMounts maps paths in a container to what is mounted there.
type containerMounts map[string]dataPlace

func mountsOf(r schema.Resource, data []api.BackupPart) containerMounts {
	mounts := containerMounts{}
	for _, part := range data {
		if i := strings.Index(part.Name, ":/"); i >= 0 && part.Kind == api.PartVolume && strings.HasPrefix(part.Name, r.ID+":") {
			mounts[path.Clean(part.Name[i+1:])] = dataPlace{volume: part.Name, within: "."}
		}
	}
	for _, tmpfs := range r.Tmpfs {
		target, _, _ := strings.Cut(tmpfs, ":")
		mounts[path.Clean(target)] = dataPlace{}
	}
	for _, m := range r.Mounts {
		var place dataPlace
		for _, part := range data {
			switch within, contains := relativeTo(part.Name, m.Source); {
			case m.ReadOnly || m.Disposable:
			case part.Kind == api.PartVolume && part.Name == m.Volume:
				place = dataPlace{volume: part.Name, within: "."}
			case part.Kind == api.PartPath && m.Source != "" && contains && !strings.Contains(within, "$"):
				place = dataPlace{source: part.Name, within: within}
			}
		}
		mounts[path.Clean(m.Target)] = place
	}
	return mounts
}

func (mounts containerMounts) locate(in api.TunnelCopyIn) *command.FileCopy {
	c := &command.FileCopy{Path: path.Clean(in.Path), Upload: in.Upload, Overwrite: in.Overwrite, Directory: strings.HasSuffix(in.Path, "/")}
	for _, target := range slices.Sorted(maps.Keys(mounts)) { // the innermost mount that has the path comes last, before those below the path
		if name, contains := relativeTo(target, c.Path); contains {
			place := mounts[target]
			if c.Volume, c.Source, c.Within = place.volume, place.source, ""; place.within != "" {
				c.Within = path.Join(place.within, name)
			}
		} else if name, below := relativeTo(c.Path, target); below {
			c.Covered = append(c.Covered, path.Join(c.Within, name))
			if place := mounts[target]; place.within != "" && c.Within != "" && !in.Upload {
				c.Nested = append(c.Nested, command.FileCopy{Path: target, Volume: place.volume, Source: place.source, Within: place.within})
			}
		}
	}
	return c
}

func relativeTo(dir, name string) (relative string, contains bool) {
	relative, contains = strings.CutPrefix(name+"/", strings.TrimSuffix(dir, "/")+"/")
	return path.Join(".", relative), contains
}

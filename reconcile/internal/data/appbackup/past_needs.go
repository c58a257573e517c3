package appbackup

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
)

// neededDump is one database.
type neededDump struct {
	p         *planner
	present   api.BackupPart
	provision string
	extra     string
}

func (p *planner) needDump(ref api.DatabaseRef) (neededDump, error) {
	present, err := p.chooseDatabase(ref)
	if err != nil {
		return neededDump{}, err
	}
	return neededDump{p: p, present: present, provision: p.ProvisionOf(present.Provider, present.Node), extra: ref.Extra}, nil
}

func (n neededDump) String() string {
	if n.extra != "" {
		return fmt.Sprintf("the extra %s database %.70q", n.provision, n.extra)
	}
	return "the " + n.provision + " database"
}

func (n neededDump) isIn(state savedState, _ bool) bool {
	_, found := n.find(state)
	return found
}

// find returns the database that the module had then, which may have had another name or server.
func (n neededDump) find(state savedState) (part api.BackupPart, found bool) {
	dumps := n.p.WithProvision(slices.DeleteFunc(slices.Clone(state.Parts), survey.IsFile), n.provision)
	switch i := survey.IndexOfPart(dumps, n.present); {
	case i >= 0:
		part = dumps[i]
	case len(dumps) == 1:
		part = dumps[0]
	default:
		return part, false
	}
	return part, n.extra == "" || slices.ContainsFunc(part.Extras, func(extra api.ExtraDatabase) bool { return extra.Name == n.extra })
}

// neededFiles is a path in one replica.
type neededFiles struct {
	resource string
	node     string
	replicas int
	place    command.FileCopy
}

func (p *planner) needFiles(in api.TunnelCopyIn) (neededFiles, error) {
	node, err := p.chooseReplica(in.Target)
	if err != nil {
		return neededFiles{}, err
	}
	manifest := p.Deployed[in.Module][node]
	grant, err := locateCopy(in, manifest, p.MountedFiles(in.Module, node, manifest))
	if err != nil {
		return neededFiles{}, err
	}
	if grant.Copy.Within == "" {
		return neededFiles{}, &api.Error{
			Code: api.CodeInvalidInput, Message: fmt.Sprintf("%.200s is not in a volume or data directory of %s, so --at cannot read it", in.Path, in.Module),
			Remedy: "mesh backup ls " + in.Module + " lists the data of each backup",
		}
	}
	return neededFiles{resource: grant.Resource, node: node, replicas: len(p.Deployed[in.Module]), place: *grant.Copy}, nil
}

func (n neededFiles) String() string { return fmt.Sprintf("%.200s", n.place.Path) }

func (n neededFiles) isIn(state savedState, byTime bool) bool {
	found := n.find(state)
	if len(found) == 0 {
		return false
	}
	// A backup lacks a nested volume only if that did not exist yet. A point may have left it out.
	if state.point != nil && len(found) <= len(n.place.Nested) {
		return false
	}
	mayLackFiles := func(f command.PastFiles) bool { return f.Part.DatabasesOnly && !mountdata.IsDatabaseFile(f.Path, nil) }
	return !byTime || !slices.ContainsFunc(found, mayLackFiles)
}

// find returns the saved part that has the path, followed by those below it.
func (n neededFiles) find(state savedState) (found []command.PastFiles) {
	for i, place := range append([]command.FileCopy{n.place}, n.place.Nested...) {
		part, saved := n.findPart(state, place)
		if !saved && i == 0 {
			return nil
		}
		if saved {
			found = append(found, command.PastFiles{Part: command.BackupPart{BackupPart: part}, Path: place.Path, Within: place.Within})
		}
	}
	return found
}

// findPart accepts the files of another node only if the module's single replica has moved from there.
func (n neededFiles) findPart(state savedState, place command.FileCopy) (api.BackupPart, bool) {
	wanted := api.BackupPart{Kind: api.PartVolume, Name: place.Volume, Node: n.node}
	if place.Source != "" {
		wanted = api.BackupPart{Kind: api.PartPath, Name: place.Source, Node: n.node}
	}
	if i := survey.IndexOfPart(state.Parts, wanted); i >= 0 {
		return state.Parts[i], true
	}
	others := slices.DeleteFunc(slices.Clone(state.Parts), func(part api.BackupPart) bool { return part.String() != wanted.String() })
	if len(others) == 1 && n.replicas == 1 {
		return others[0], true
	}
	return wanted, false
}

// neededRestore is all of a module's data, or all of one kind.
type neededRestore struct {
	p      *planner
	module string
	only   string
}

func (n neededRestore) String() string {
	return cmp.Or(map[string]string{api.OnlyFiles: "all its files", api.OnlyDatabase: "its databases"}[n.only], "all its data")
}

// isIn rejects the points that would return only a part of the data to that time.
func (n neededRestore) isIn(state savedState, byTime bool) bool {
	if !byTime {
		return true // the restore explains what it lacks
	}
	saved := n.selectParts(state.Parts)
	if len(saved) == 0 || state.point == nil {
		return len(saved) > 0
	}
	if state.mayUndoOnlyACopy() {
		return false
	}
	for _, present := range n.selectParts(n.p.PresentData(n.module)) {
		if i := survey.IndexOfPart(saved, present); i < 0 || saved[i].DatabasesOnly {
			return false
		}
	}
	return true
}

func (n neededRestore) selectParts(parts []api.BackupPart) []api.BackupPart {
	return slices.DeleteFunc(slices.Clone(parts), func(part api.BackupPart) bool { return n.only != "" && n.only != survey.DataKind(part) })
}

// mayUndoOnlyACopy reports whether a point may be that of `mesh cp --overwrite`, whose restore returns only the replaced files.
func (s savedState) mayUndoOnlyACopy() bool {
	if s.point.Routine || slices.ContainsFunc(s.Parts, func(part api.BackupPart) bool { return !survey.IsFile(part) }) {
		return false
	}
	return s.run == nil || (s.run.Saving != nil && s.run.Saving.Only == api.OnlyFiles)
}

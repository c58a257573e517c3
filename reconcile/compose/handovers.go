package compose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

// Handover records that a module's name no longer leads to the data that its source had. Data is stored by name, but
// belongs to a module of a repository, so the module is held back until an operator accepts the change.
type Handover struct {
	Module     string
	Previous   string // the module that has the data: the old name, or Module if only the repository changed
	Repository string // the repository that the data belongs to
	// Data describes the data when the change was built. For a rename it omits databases, which the operator can
	// still share or replace.
	Data []string
}

// DataRepository returns the repository that a built module's data belongs to.
func (m Mesh) DataRepository(module string) string {
	for _, h := range m.Handovers[module] {
		if h.Previous == module {
			return h.Repository
		}
	}
	return m.Manifests[module].Document.Source.Repository
}

// UsedDatabases returns the databases that a module owns or shares for a provision.
func (m Mesh) UsedDatabases(module, provision string) []Database {
	return m.DatabasesOf(m.databaseOwner(module, provision), provision)
}

// Describe returns the database's name and location, for a message.
func (d Database) Describe() string { return "database " + d.Name + " on " + d.Location() }

// checkHandovers holds back an assignment that would inherit another repository's data, or lose its own by a rename.
func (m Mesh) checkHandovers(a Assignment) (blocked []api.Blocked) {
	for _, h := range m.Handovers[a.Module] {
		manifest, _ := m.Manifest(a)
		if h.Previous != a.Module {
			blocked = append(blocked, m.checkRename(h, manifest)...)
		} else if repository := manifest.Document.Source.Repository; repository != h.Repository {
			blocked = append(blocked, api.Blocked{
				Module: a.Module, Reason: RepositoryChanged,
				Message: fmt.Sprintf("it now comes from %s, and would get the data of the module from %s: %s", repository, h.Repository, strings.Join(h.Data, ", ")),
				Remedy:  "to give it that data: mesh module accept " + a.Module + "; to start empty, choose another name in its module.json",
			})
		}
	}
	return blocked
}

func (m Mesh) checkRename(h Handover, manifest Manifest) []api.Blocked {
	var left []string
	var shareFlags string
	for _, requirement := range manifest.Document.Requires {
		provision := requirement.Name
		databases := m.UsedDatabases(h.Previous, provision)
		if chosen := m.Shares[h.Module][provision] != "" || len(m.DatabasesOf(h.Module, provision)) > 0; chosen || len(databases) == 0 {
			continue
		}
		for _, d := range databases {
			left = append(left, d.Describe())
		}
		if d := databases[0]; m.SharedGrants(d.Provider, d.Node, provision) != "" {
			shareFlags += " --share " + provision + "=" + d.Module
		}
	}
	if left = slices.Concat(left, h.Data); len(left) == 0 {
		return nil
	}
	accept := "mesh module accept " + h.Module
	remedy := "to keep all data, restore the name " + h.Previous + " in module.json; "
	remedy += m.copyRemedy(h)
	if shareFlags != "" {
		remedy += "to keep the database: " + accept + shareFlags + "; "
	}
	return []api.Blocked{{
		Module: h.Module, Reason: DataElsewhere,
		Message: "it replaces the module " + h.Previous + ", and would start WITHOUT its " + strings.Join(left, ", "),
		Remedy:  remedy + "to run both, or to start empty: " + accept,
	}}
}

// copyRemedy returns the commands that copy a renamed module's data, or "" if it declares none. The first backup shows that the
// target works before anything stops.
func (m Mesh) copyRemedy(h Handover) string {
	storage := LocalStorage(m.Manifests[h.Previous].Document)
	if len(storage.Volumes)+len(storage.Paths)+len(m.Databases[h.Previous]) == 0 {
		return ""
	}
	return fmt.Sprintf("to copy its files and databases through the backup target, WITHOUT the config, secrets and generated passwords that they may need: "+
		"mesh backup run %[1]s && mesh stop %[1]s && mesh backup run %[1]s && "+
		"mesh module accept %[2]s && mesh deploy %[2]s && mesh backup restore %[2]s --from-module %[1]s; ", h.Previous, h.Module)
}

// IsForeign reports whether the module is held back because its name's data belongs to another repository.
func (p Placed) IsForeign() bool {
	return slices.ContainsFunc(p.Blocked, func(b api.Blocked) bool { return b.Reason == RepositoryChanged })
}

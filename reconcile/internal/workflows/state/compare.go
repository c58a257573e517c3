package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// changeSet holds the operations that make the mesh match a mesh.json.
type changeSet struct {
	summary          []api.StateChange
	repositories     []repositoryChange
	labels           []api.NodeLabelIn
	assign           []api.Assignment
	replicaTakenOver map[string]bool // modules for which a manual assignment replaces a replica that the scheduler placed
	place            []api.PlaceIn
	suspend          []api.ModuleSuspendIn
	unwatch          []string
	unassign         []api.UnassignIn
	unplace          []api.PlaceIn
	// removals and puts run in this order, before assignments and placements change.
	removals, puts []operation
	modules        []string // modules that puts refer to
	addsModules    bool     // a new repository, environment or ref may bring modules that are not known yet
	managed        managedChanges
	owner          ownership
	kept           []api.StateChange // see [api.StateOut.Kept]
}

// repositoryChange adds or updates a watched repository. The add field is nil if the repository exists and keeps
// its ref.
type repositoryChange struct {
	url       string
	add       *api.RepositoryAddIn
	suspended bool
	auto      *string // the new policy for commits, if it changes
}

func (d *changeSet) addChangeToSummary(action, kind, name, detail string) {
	d.addModuleChange("", action, kind, name, detail)
}

func (d *changeSet) addModuleChange(module, action, kind, name, detail string) {
	d.summary = append(d.summary, api.StateChange{Action: action, Kind: kind, Name: name, Detail: detail, Module: module})
}

// computeChanges returns the changes that make the current state match a mesh.json. A top-level list that the
// file omits, such as "assignments", causes no changes.
func computeChanges(current snapshot, wanted schema.Mesh, owner ownership) changeSet {
	d := changeSet{summary: []api.StateChange{}, replicaTakenOver: map[string]bool{}, managed: managedChanges{needed: map[string]string{}}, owner: owner}
	current = current.withoutTransient(wanted).withoutInstalled(wanted, slices.Concat(controlPlaneModules, sharedModules))
	if wanted.Repositories != nil {
		d.recordRepositoryChanges(current.repositories, wanted.Repositories)
	}
	d.diffEnvironments(current, wanted.Environments)
	d.recordNodeLabelChanges(current.nodes, wanted.Nodes)
	d.diffPools(current.pools, wanted.Pools)
	quotas.diff(&d, current.quotas, wanted.Quotas)
	if wanted.Assignments != nil {
		d.recordAssignmentChanges(current.assignments, wanted.Assignments)
	}
	if wanted.Placements != nil {
		d.recordPlacementChanges(current, wanted.Placements)
	}
	if wanted.Suspended != nil {
		d.diffSuspendedModules(current.suspended, wanted.Suspended)
	}
	d.diffStopped(current.stopped, wanted.Stopped)
	d.diffCounts(current.counts, wanted.Counts)
	d.diffShares(current.shares, wanted.Shares)
	d.diffSharedHosts(current.sharedHosts, wanted.SharedHosts)
	d.diffDomains(current, wanted)
	d.diffACME(current.acme, wanted.ACME)
	return d
}

func (d *changeSet) recordRepositoryChanges(current []api.Repository, wanted []schema.MeshRepository) {
	watched := map[string]api.Repository{}
	for _, r := range current {
		watched[repositoryKey(r.URL)] = r
	}
	d.owner.addList("repository")
	for _, w := range wanted {
		d.owner.markStated("repository", repositoryKey(w.URL))
		r, known := watched[repositoryKey(w.URL)]
		delete(watched, repositoryKey(w.URL))
		if known {
			d.updateRepository(r, w)
		} else {
			d.addRepository(w)
		}
	}
	for _, r := range current {
		if _, left := watched[repositoryKey(r.URL)]; left && d.mayRemove("", "repository", repositoryKey(r.URL)) {
			d.unwatch = append(d.unwatch, r.URL)
			d.addChangeToSummary(api.StateRemove, "repository", r.URL, "")
		}
	}
}

func (d *changeSet) addRepository(w schema.MeshRepository) {
	change := repositoryChange{url: w.URL, add: &api.RepositoryAddIn{URL: w.URL, Ref: w.Ref}, suspended: w.Suspended}
	fields := repositoryFields(w)
	if !w.Suspended {
		delete(fields, "state")
	}
	if fields["auto"] == api.AutoOff {
		delete(fields, "auto")
	} else {
		change.auto = &w.Auto
	}
	d.repositories, d.addsModules = append(d.repositories, change), true
	d.addChangeToSummary(api.StateAdd, "repository", w.URL, describeFieldChanges(nil, fields))
}

func (d *changeSet) updateRepository(r api.Repository, w schema.MeshRepository) {
	before, after := repositoryFields(toMeshRepository(r)), repositoryFields(w)
	if maps.Equal(before, after) {
		return
	}
	change := repositoryChange{url: r.URL, suspended: w.Suspended}
	if r.Ref != w.Ref {
		change.add, d.addsModules = &api.RepositoryAddIn{URL: r.URL, Ref: w.Ref, Watch: r.Watch}, true
	}
	if before["auto"] != after["auto"] {
		change.auto = &w.Auto
	}
	d.repositories = append(d.repositories, change)
	d.addChangeToSummary(api.StateUpdate, "repository", r.URL, describeFieldChanges(before, after))
}

func toMeshRepository(r api.Repository) schema.MeshRepository {
	return schema.MeshRepository{URL: r.URL, Ref: r.Ref, Auto: r.Auto, Suspended: isSuspended(r)}
}

func repositoryFields(r schema.MeshRepository) map[string]string {
	fields := map[string]string{"ref": cmp.Or(r.Ref, "HEAD"), "auto": cmp.Or(r.Auto, api.AutoOff), "state": "active"}
	if r.Suspended {
		fields["state"] = "suspended"
	}
	return fields
}

// repositoryKey normalises a repository URL, so that equivalent spellings compare equal.
func repositoryKey(url string) string {
	if u, err := giturl.Parse(url); err == nil {
		return u.Key()
	}
	return url
}

// recordNodeLabelChanges records the label changes for existing nodes. Labels are the only part of a node
// that a mesh.json can change.
func (d *changeSet) recordNodeLabelChanges(current []inventory.NodeRow, wanted []schema.MeshNode) {
	for _, w := range wanted {
		at := slices.IndexFunc(current, func(n inventory.NodeRow) bool { return n.Name == w.Name })
		if at < 0 || maps.Equal(current[at].Labels, w.Labels) {
			continue
		}
		labels := maps.Clone(w.Labels)
		if labels == nil {
			labels = map[string]string{}
		}
		for name := range current[at].Labels {
			if _, stays := labels[name]; !stays {
				labels[name] = ""
			}
		}
		d.labels = append(d.labels, api.NodeLabelIn{Node: w.Name, Labels: labels})
		d.addChangeToSummary(api.StateUpdate, "node", w.Name, describeFieldChanges(current[at].Labels, w.Labels))
	}
}

func (d *changeSet) recordAssignmentChanges(current []api.Assignment, wanted []schema.MeshAssignment) {
	existing := map[string]api.Assignment{}
	for _, a := range current {
		existing[a.Module+"@"+a.Node] = a
	}
	d.owner.addList("assignment")
	for _, w := range wanted {
		name := w.Module + "@" + w.Node
		d.owner.markStated("assignment", name)
		a, known := existing[name]
		delete(existing, name)
		if known && isManualAssignment(a) && maps.Equal(a.Settings, w.Settings) && maps.Equal(a.Bindings, w.Bindings) && explicitPin(a) == w.At {
			continue
		}
		put := api.Assignment{Module: w.Module, Node: w.Node, Settings: w.Settings, Bindings: w.Bindings, Origin: inventory.OriginHand, At: w.At}
		if w.At == "" && a.RolledBack != "" {
			put.At, put.RolledBack = a.At, a.RolledBack
		}
		d.assign = append(d.assign, put)
		detail := joinNonEmpty(describeFieldChanges(a.Settings, w.Settings), describeFieldChanges(a.Bindings, w.Bindings),
			describeFieldChanges(pinnedDigestToMap(explicitPin(a)), pinnedDigestToMap(w.At)))
		d.replicaTakenOver[w.Module] = d.replicaTakenOver[w.Module] || (known && a.Origin == inventory.OriginPlacer)
		switch {
		case !known:
			d.addModuleChange(w.Module, api.StateAdd, "assignment", name, detail)
		case isManualAssignment(a):
			d.addModuleChange(w.Module, api.StateUpdate, "assignment", name, detail)
		default:
			d.addModuleChange(w.Module, api.StateUpdate, "assignment", name, joinNonEmpty(fmt.Sprintf("now assigned explicitly (was %s)", originDescriptions[a.Origin]), detail))
		}
	}
	for _, a := range current {
		name := a.Module + "@" + a.Node
		if _, left := existing[name]; left && isManualAssignment(a) && d.mayRemove(a.Module, "assignment", name) {
			d.unassign = append(d.unassign, api.UnassignIn{Module: a.Module, Node: a.Node})
			d.addModuleChange(a.Module, api.StateRemove, "assignment", name, "")
		}
	}
}

func pinnedDigestToMap(pinnedDigest string) map[string]string {
	if pinnedDigest == "" {
		return nil
	}
	return map[string]string{"at": pinnedDigest}
}

// originDescriptions describes the origins of assignments that were created automatically.
var originDescriptions = map[string]string{
	inventory.OriginBrought: "added as a dependency", inventory.OriginGenesis: "installed by genesis", inventory.OriginPlacer: "placed",
	inventory.OriginHand: "assigned by a pool",
}

func (d *changeSet) diffSuspendedModules(current, wanted []string) {
	d.owner.addList("suspension")
	for _, module := range wanted {
		d.owner.markStated("suspension", module)
		if !slices.Contains(current, module) {
			d.suspend = append(d.suspend, api.ModuleSuspendIn{Module: module, Suspended: true})
			d.addModuleChange(module, api.StateAdd, "suspension", module, "")
		}
	}
	for _, module := range current {
		if !slices.Contains(wanted, module) && d.mayRemove(module, "suspension", module) {
			d.suspend = append(d.suspend, api.ModuleSuspendIn{Module: module})
			d.addModuleChange(module, api.StateUpdate, "suspension", module, "builds resumed")
		}
	}
}

// describeFieldChanges formats the differences between two maps as "name=value (was old)".
func describeFieldChanges(previous, desired map[string]string) string {
	var texts []string
	for _, name := range slices.Sorted(maps.Keys(desired)) {
		before, existed := previous[name]
		switch {
		case !existed:
			texts = append(texts, name+"="+desired[name])
		case before != desired[name]:
			texts = append(texts, fmt.Sprintf("%s=%s (was %s)", name, desired[name], before))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(previous)) {
		if _, stays := desired[name]; !stays {
			texts = append(texts, fmt.Sprintf("no %s (was %s)", name, previous[name]))
		}
	}
	return strings.Join(texts, ", ")
}

func joinNonEmpty(texts ...string) string {
	return strings.Join(slices.DeleteFunc(texts, func(text string) bool { return text == "" }), ", ")
}

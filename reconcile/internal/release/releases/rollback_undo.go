package releases

import (
	"fmt"
	"maps"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
)

// versionField identifies one part of a version, such as its build.
type versionField func(parts.Version) string

func buildField(v parts.Version) string  { return v.Manifest }
func configField(v parts.Version) string { return fmt.Sprint(v.Config) }

// undo returns the versions that a rollback of c deploys. Earlier releases, newest first, may have brought the same change to
// some replicas, as waves do. Those go back too. A replica without an entry gets the version of the others.
func (c versionChange) undo(earlier []pastChange) parts.Versions {
	if builds := c.released(buildField); len(builds) > 0 {
		return c.undoBuilds(builds, earlier)
	}
	field := versionField(configField)
	if !c.changesConfig() {
		field = parts.Version.Key
	}
	target := maps.Clone(c.Before)
	for _, node := range c.nodesAhead(field, c.released(field)) {
		previous, found := versionBefore(earlier, node, field, c.Before[node])
		if found && previous.Manifest == c.Before[node].Manifest {
			target[node] = previous
		}
	}
	return target
}

// undoBuilds leaves no replica with one of the builds that c has released.
func (c versionChange) undoBuilds(builds map[string]bool, earlier []pastChange) parts.Versions {
	target := maps.Clone(c.Before)
	for _, node := range c.nodesAhead(buildField, builds) {
		delete(target, node)
		if previous, found := versionBefore(earlier, node, buildField, c.Before[node]); found {
			target[node] = previous
		}
	}
	return target
}

// released returns the new values of a field that c has given to existing replicas.
func (c versionChange) released(field versionField) map[string]bool {
	values := map[string]bool{}
	for node, after := range c.After {
		if before, existed := c.Before[node]; existed && field(before) != field(after) {
			values[field(after)] = true
		}
	}
	return values
}

// nodesAhead returns the nodes that had one of the released values before c, and got no other from it.
func (c versionChange) nodesAhead(field versionField, released map[string]bool) (nodes []string) {
	for node, before := range c.Before {
		after, remains := c.After[node]
		if released[field(before)] && (!remains || field(after) == field(before)) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// versionBefore returns what a node ran before a release gave it the current value of a field. It never returns a version
// that was rolled back.
func versionBefore(changes []pastChange, node string, field versionField, current parts.Version) (_ parts.Version, found bool) {
	for _, change := range changes {
		if field(change.After[node]) != field(current) { // it has changed without a release
			break
		}
		before, existed := change.Before[node]
		if !existed || field(before) != field(current) {
			return before, existed && change.Kind != api.ReleaseRollback
		}
	}
	return parts.Version{}, false
}

package plan

import (
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
)

// Rejection is a version whose last release has failed.
type Rejection struct {
	Module, Node string
	Version      string // see [parts.Version.Digest]; "" if that version was already deployed
	Content      string // see [parts.Set.Content]; "" to match any
	Cause        string
}

// Rejections holds the failed versions by module.
type Rejections map[string][]Rejection

// Find explains why sending next would repeat a failed release of the module, or returns nil. Either a release was
// rejected, or the node's host has rolled back a push.
func (r Rejections) Find(last parts.Node, next parts.Set, module string) *api.Blocked {
	outcome, cause := last.Outcome(module)
	switch {
	case !next.Has(module), len(r[module]) == 0 && outcome != api.NodeRolledBack:
	case !parts.SameModule(last.Set, next, module):
		return matchRejection(r[module], next, next.Content(module))
	case outcome == api.NodeRolledBack:
		return failedBefore(module, cause)
	}
	return nil
}

// matchRejection looks for the version in next among one module's failed versions. The module's content includes
// secrets, so that correcting one counts as a change, but it is known only for the failed release's nodes.
func matchRejection(rejections []Rejection, next parts.Set, content string) *api.Blocked {
	if len(rejections) == 0 {
		return nil
	}
	var elsewhere *api.Blocked
	version := next.Version(rejections[0].Module).Digest()
	for _, r := range rejections {
		matchesByVersion := r.Content == "" && r.Version == version
		switch here := r.Node == next.Node; {
		case here && (r.Content == content || matchesByVersion):
			return failedBefore(r.Module, r.Cause)
		case here && r.Version == version:
			return nil
		case r.Version == version && elsewhere == nil:
			elsewhere = failedBefore(r.Module, r.Cause)
		}
	}
	return elsewhere
}

func failedBefore(module, cause string) *api.Blocked {
	line, _, _ := strings.Cut(cause, "\n")
	return &api.Blocked{
		Module: module, Reason: RolledBack, Message: "its new version failed before: " + line,
		Remedy: "change its source or settings, or try it again: mesh deploy " + module + " --retry",
	}
}

// KeptVersion is a replica that was added, changed or removed after the backup from which the mesh was recovered. The desired state
// is older, so pushes hold the module back until it is deployed, or another build is assigned to that node.
type KeptVersion struct {
	Module, Node string
	Assigned     string // the digest of the desired manifest, or ""
}

// Blocked explains the hold.
func (k KeptVersion) Blocked() api.Blocked {
	return api.Blocked{
		Module: k.Module, Reason: NewerThanBackup, Message: "it was changed on " + k.Node + " after the backup that the mesh was recovered from",
		Remedy: "deploy its commit again; or repeat its other changes, and replace it: mesh deploy " + k.Module + " --retry",
	}
}

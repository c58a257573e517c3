package launch

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/launch/snapshot"
	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Source is where the mesh gets a module's commits: from url if that is set, and otherwise from a snapshot. If files is
// set too, the snapshot is used in case the mesh cannot read url.
type Source struct {
	url, ref   string
	credential *schema.RepositoryCredential // to store for url
	origin     string                       // of the snapshot
	files      *snapshot.Snapshot
	checkout   snapshot.Checkout
	review     snapshotReview
	generated  []string // the files that this launch adds to the snapshot
}

func (s Source) String() string {
	repository := strings.TrimSuffix(giturl.Redact(s.url)+" at "+s.ref, " at ")
	switch {
	case s.url == "" && s.files.Checkout != nil && s.files.Checkout.Head != "":
		commit := api.Commit{Head: s.files.Checkout.Head, Dirty: s.hasOwnEdits()}
		return fmt.Sprintf("a snapshot of commit %s, with %s", commit.Label(), countFiles(s.files.Len()))
	case s.url == "":
		return fmt.Sprintf("a snapshot of %s, with %s", s.origin, countFiles(s.files.Len()))
	case s.files != nil:
		return repository + ", or a snapshot if the mesh cannot read that"
	}
	return repository
}

// hasOwnEdits reports whether the checkout differs from its commit in more than the generated files, which the plan lists.
func (s Source) hasOwnEdits() bool {
	edited := slices.Collect(maps.Keys(s.files.Checkout.Edits)) // empty if there were too many to record
	return s.files.Checkout.Dirty && (edited == nil || len(without(edited, s.generated)) > 0)
}

// RepositoryMessage returns the first line of the result of a repository's last poll, or a dash.
func RepositoryMessage(r api.Repository) string {
	line, _, _ := strings.Cut(r.Message, "\n")
	return cmp.Or(strings.TrimPrefix(line, r.URL+": "), "-")
}

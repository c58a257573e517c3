package retention

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/registry"
)

// Place identifies a manifest or blob in the registry by its repository and digest.
type Place struct {
	Repository string
	Digest     string
}

// Facts is the input to [Make], which decides what to delete from the registry. It describes the registry's
// content and what the mesh still uses.
type Facts struct {
	Contents []registry.Content
	// Named maps each digest that the mesh references to the reason for retaining it.
	//
	// [api.StaysRecent] means that a build is unused, but is among its module's newest. Such a build is
	// retained, but its grace period before deletion is already running.
	Named map[string]string
	// Images maps the digest of a module manifest to the images it references.
	Images map[string][]Place
	// Building lists the modules being built. "" stands for a build whose module name is not known yet.
	Building []string
	// Since records when each registry manifest was first found to be unneeded, which starts its grace
	// period.
	Since map[Place]time.Time
	Now   time.Time
}

// Rules is the operator's retention policy.
type Rules struct {
	Grace   time.Duration // how long unneeded content is retained
	Carried bool          // also delete untagged imported images
}

// Retention decisions, the values of [Entry].State.
const (
	Kept  = "kept"  // retained: still referenced, or protected by the retention policy
	Waits = "waits" // unreferenced, but retained until its grace period or a running build ends
	Goes  = "goes"  // to be deleted
)

// Entry is an OCI manifest in the registry, with the decision to retain or delete it.
type Entry struct {
	registry.Content
	State    string
	Why      string // reason for retaining the entry (an api.Stays constant); empty if it is to be deleted
	Unneeded bool   // the mesh does not use the entry; it may still be retained, e.g. during its grace period
	Since    time.Time
	Bytes    int64 // bytes freed by deleting this entry; a blob shared by several deleted entries counts only towards the first of them
}

// Place returns the entry's repository and digest.
func (e *Entry) Place() Place { return Place{e.Repository, e.Digest} }

// Plan lists every OCI manifest in the registry with its retention decision. Those to delete come first, in
// deletion order.
type Plan []*Entry

// Make decides which registry content to keep and which to delete. It also keeps everything that belongs to
// kept content: the OCI manifests of an index, the images of a module manifest, and attachments such as
// SBOMs.
func Make(f Facts, r Rules) Plan {
	p := newPlanner(f)
	p.setStateOfUndecidedEntries(Kept, func(e *Entry) string {
		switch {
		case !hasExplicitTag(e.Content):
		case repositoryModule(e.Repository) == "":
			return api.StaysCarried
		default:
			return api.StaysPinned
		}
		// Retain the entry if it is in use. Also retain an attachment, such as an SBOM, if the manifest it
		// describes (e.Subject) is in use, even before that manifest is uploaded.
		return cmp.Or(p.reasonDigestIsInUse(e.Digest), p.reasonDigestIsInUse(e.Subject))
	})
	p.retainReferencedBlobs()
	for _, e := range p.entries {
		if e.State != "" {
			continue
		}
		e.Unneeded, e.Since = true, f.Now
		if since, ok := f.Since[e.Place()]; ok {
			e.Since = since
		}
	}
	p.setStateOfUndecidedEntries(Kept, func(e *Entry) string { return cmp.Or(f.Named[e.Digest], f.Named[e.Subject]) })
	p.setStateOfUndecidedEntries(Kept, func(e *Entry) string {
		if r.Carried || repositoryModule(e.Repository) != "" {
			return ""
		}
		return api.StaysCarried
	})
	p.setStateOfUndecidedEntries(Waits, func(e *Entry) string {
		if isRepositoryUsedByBuild(f.Building, e.Repository) {
			return api.StaysBuilding
		}
		return ""
	})
	p.setStateOfUndecidedEntries(Waits, func(e *Entry) string {
		if f.Now.Sub(e.Since) < r.Grace {
			return api.StaysYoung
		}
		return ""
	})
	return p.buildPlan()
}

// hasExplicitTag reports whether c has a tag other than those that Mesh adds automatically when publishing.
// Imported images and pinned toolchain images have such tags.
func hasExplicitTag(c registry.Content) bool {
	return slices.ContainsFunc(c.Tags, func(tag string) bool {
		// Ignore NewestTag, or the last build of a removed module would be retained forever.
		return tag != registry.NewestTag && tag != registry.ContentTag(c.Digest) && tag != registry.ReferrersTag(c.Subject)
	})
}

// Building reports whether module may have a build in progress, given the names of the modules being built.
// An empty name stands for a build whose module is not known yet, and so matches any module.
func Building(modules []string, module string) bool {
	return slices.Contains(modules, module) || slices.Contains(modules, "")
}

// isRepositoryUsedByBuild reports whether a build of one of the modules may be using a registry repository.
func isRepositoryUsedByBuild(modulesBeingBuilt []string, repository string) bool {
	if repository == registry.UpstreamRepository || strings.HasPrefix(repository, registry.ToolchainRepositoryPrefix) {
		return len(modulesBeingBuilt) > 0 // any build may use a cached base or toolchain image
	}
	module := repositoryModule(repository)
	return module != "" && Building(modulesBeingBuilt, module)
}

// repositoryModule returns the module that owns a registry repository, or "" for imported images.
func repositoryModule(repository string) string {
	rest, ok := strings.CutPrefix(repository, registry.ManifestRepository(""))
	if !ok {
		return ""
	}
	module, _, _ := strings.Cut(rest, "/")
	return module
}

type retentionPlanner struct {
	Facts
	entries  []*Entry
	children map[*Entry][]*Entry // each entry's child manifests, images and attachments
}

func newPlanner(f Facts) *retentionPlanner {
	p := &retentionPlanner{Facts: f, children: map[*Entry][]*Entry{}}
	byPlace := map[Place]*Entry{}
	for _, content := range f.Contents {
		e := &Entry{Content: content}
		p.entries = append(p.entries, e)
		byPlace[e.Place()] = e
	}
	slices.SortFunc(p.entries, func(a, b *Entry) int {
		return cmp.Or(strings.Compare(a.Repository, b.Repository), strings.Compare(a.Digest, b.Digest))
	})
	addChild := func(e *Entry, parent Place) {
		if owner := byPlace[parent]; owner != nil && e != nil && owner != e {
			p.children[owner] = append(p.children[owner], e)
		}
	}
	for _, e := range p.entries {
		for _, child := range e.Children {
			addChild(byPlace[Place{e.Repository, child}], e.Place())
		}
		for _, image := range f.Images[e.Digest] {
			addChild(byPlace[image], e.Place())
		}
		addChild(e, Place{e.Repository, e.Subject})
	}
	return p
}

// reasonDigestIsInUse returns why the mesh still uses a digest, or "" if it does not. A digest that is
// retained only because it was built recently counts as unused.
func (p *retentionPlanner) reasonDigestIsInUse(digest string) string {
	if why := p.Named[digest]; why != api.StaysRecent {
		return why
	}
	return ""
}

// setStateOfUndecidedEntries applies one retention rule. It calls reasonFor on each registry entry that has
// no state yet. If the reason is not empty, it assigns state to the entry and its descendants.
func (p *retentionPlanner) setStateOfUndecidedEntries(state string, reasonFor func(*Entry) string) {
	for _, e := range p.entries {
		if e.State != "" {
			continue
		}
		if reason := reasonFor(e); reason != "" {
			p.setStateOfEntryAndDescendants(e, state, reason)
		}
	}
}

func (p *retentionPlanner) setStateOfEntryAndDescendants(e *Entry, state, reason string) {
	e.State, e.Why = state, reason
	for _, part := range p.children[e] {
		if part.State == "" {
			p.setStateOfEntryAndDescendants(part, state, reason)
		}
	}
}

// retainReferencedBlobs protects blobs that the mesh references directly, such as archives and image configs.
// A blob survives garbage collection only if an OCI manifest lists it, so one such manifest is retained for
// each blob.
func (p *retentionPlanner) retainReferencedBlobs() {
	retained := map[Place]bool{}
	retainBlobs := func(e *Entry) {
		for _, blob := range e.Blobs {
			retained[Place{e.Repository, blob.Digest}] = true
		}
	}
	for _, e := range p.entries {
		if e.State != "" {
			retainBlobs(e)
		}
	}
	for _, e := range p.entries {
		if e.State != "" {
			continue
		}
		for _, blob := range e.Blobs {
			if why := p.reasonDigestIsInUse(blob.Digest); why != "" && !retained[Place{e.Repository, blob.Digest}] {
				p.setStateOfEntryAndDescendants(e, Kept, why)
				retainBlobs(e)
				break
			}
		}
	}
}

// buildPlan plans the deletion of every registry entry that is not retained. Each manifest is deleted before
// the content that it references.
func (p *retentionPlanner) buildPlan() Plan {
	seen := map[*Entry]bool{}
	var deletions Plan // built with children before their parents, and reversed below
	var visit func(e *Entry)
	visit = func(e *Entry) {
		if seen[e] || e.State != "" {
			return
		}
		seen[e] = true
		for _, part := range slices.Backward(p.children[e]) {
			visit(part)
		}
		deletions = append(deletions, e)
	}
	for _, e := range slices.Backward(p.entries) {
		visit(e)
	}
	slices.Reverse(deletions)
	retained := slices.DeleteFunc(slices.Clone(p.entries), func(e *Entry) bool { return seen[e] })
	markForDeletion(deletions, retained)
	return append(deletions, retained...)
}

// markForDeletion marks the entries in deletions and records how many bytes deleting each one frees. A shared
// blob counts only once, and not at all if a retained entry uses it.
func markForDeletion(deletions, retained Plan) {
	counted := map[string]bool{}
	countBytes := func(e *Entry) (size int64) {
		for _, blob := range append(slices.Clone(e.Blobs), registry.Blob{Digest: e.Digest, Size: e.Size}) {
			if !counted[blob.Digest] {
				counted[blob.Digest] = true
				size += blob.Size
			}
		}
		return size
	}
	for _, e := range retained {
		countBytes(e)
	}
	for _, e := range deletions {
		e.State, e.Bytes = Goes, countBytes(e)
	}
}

// Summary returns the retention plan in API form, with totals per repository.
func (p Plan) Summary(grace time.Duration) api.RetentionPlan {
	out := api.RetentionPlan{Repositories: []api.RetentionRepository{}, Items: []api.RetentionItem{}}
	byRepository := map[string]*api.RetentionRepository{}
	for _, e := range p {
		repo := byRepository[e.Repository]
		if repo == nil {
			repo = &api.RetentionRepository{Repository: e.Repository, Why: map[string]int{}}
			byRepository[e.Repository] = repo
		}
		switch e.State {
		case Kept:
			repo.Kept++
		case Waits:
			repo.Waits++
		case Goes:
			repo.Goes++
			repo.Bytes += e.Bytes
			out.Items = append(out.Items, api.RetentionItem{Repository: e.Repository, Digest: e.Digest, Bytes: e.Bytes, Since: e.Since})
		}
		if e.Why != "" {
			repo.Why[e.Why]++
		}
		if due := e.Since.Add(grace); e.Why == api.StaysYoung && (out.Next.IsZero() || due.Before(out.Next)) {
			out.Next = due
		}
	}
	for _, repo := range byRepository {
		out.Kept, out.Waits, out.Goes, out.Bytes = out.Kept+repo.Kept, out.Waits+repo.Waits, out.Goes+repo.Goes, out.Bytes+repo.Bytes
		out.Repositories = append(out.Repositories, *repo)
	}
	slices.SortFunc(out.Repositories, func(a, b api.RetentionRepository) int { return strings.Compare(a.Repository, b.Repository) })
	return out
}

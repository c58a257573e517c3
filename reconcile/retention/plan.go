package retention

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/registry"
)

// Place is where something lies.
type Place struct {
	Repository string
	Digest     string
}

// Facts are what a plan is made from.
type Facts struct {
	Contents []registry.Content
	// Named are the digests that the mesh names, each with why it stays. What is named as
	// [api.StaysRecent] is needed by nothing.
	Named map[string]string
	// Images are those that a module's manifest names, by its digest.
	Images map[string][]Place
	// Building are the modules that are being built; "" is one whose name nobody knows yet.
	Building []string
	// Since is when it was first seen that nothing needs something.
	Since map[Place]time.Time
	Now   time.Time
}

// Rules are what the operator decides.
type Rules struct {
	Grace   time.Duration // how long something stays once nothing needs it
	Carried bool          // carried images go as well when no tag of theirs names them
}

// States of an [Entry].
const (
	Kept  = "kept"  // something names it
	Waits = "waits" // it would go, and not now
	Goes  = "goes"
)

// Entry is something the registry holds, and what the plan has for it.
type Entry struct {
	registry.Content
	State    string
	Why      string // one of api.Stays…; "" of what goes
	Unneeded bool   // whatever its state: nothing needs it
	Since    time.Time
	Bytes    int64 // that only what goes names, and nothing that goes before it
}

// Place is where the entry lies.
func (e *Entry) Place() Place { return Place{e.Repository, e.Digest} }

// Plan is every entry: first what goes, in the order in which it has to.
type Plan []*Entry

// Make decides what stays and what goes. Whatever stays, stays whole: an index with its
// manifests, a module's manifest with its images, either with what is attached to it.
func Make(f Facts, r Rules) Plan {
	p := newPlanning(f)
	p.settle(Kept, func(e *Entry) string {
		switch {
		case !tagged(e.Content):
		case moduleOf(e.Repository) == "":
			return api.StaysCarried
		default:
			return api.StaysPinned
		}
		// What is attached to something needed stays before that is there.
		return cmp.Or(p.needed(e.Digest), p.needed(e.Subject))
	})
	p.cover()
	for _, e := range p.entries {
		if e.State != "" {
			continue
		}
		e.Unneeded, e.Since = true, f.Now
		if since, ok := f.Since[e.Place()]; ok {
			e.Since = since
		}
	}
	p.settle(Kept, func(e *Entry) string { return cmp.Or(f.Named[e.Digest], f.Named[e.Subject]) })
	p.settle(Kept, func(e *Entry) string {
		if r.Carried || moduleOf(e.Repository) != "" {
			return ""
		}
		return api.StaysCarried
	})
	p.settle(Waits, func(e *Entry) string {
		if usedByBuild(f.Building, e.Repository) {
			return api.StaysBuilding
		}
		return ""
	})
	p.settle(Waits, func(e *Entry) string {
		if f.Now.Sub(e.Since) < r.Grace {
			return api.StaysYoung
		}
		return ""
	})
	return p.finish()
}

// tagged says whether something has a tag of its own that it is found by: as a module.json names
// what was carried in, or as builders name the toolchain image they have settled on.
func tagged(c registry.Content) bool {
	return slices.ContainsFunc(c.Tags, func(tag string) bool {
		// What is newest of a module that nobody has any more is needed by nothing.
		return tag != registry.NewestTag && tag != registry.ContentTag(c.Digest) && tag != registry.ReferrersTag(c.Subject)
	})
}

// Building says whether a module may be among those that are being built.
func Building(modules []string, module string) bool {
	return slices.Contains(modules, module) || slices.Contains(modules, "")
}

// usedByBuild reports whether a build of one of the modules may be using a repository.
func usedByBuild(building []string, repository string) bool {
	if repository == registry.UpstreamRepository {
		return len(building) > 0 // any build may have a base there
	}
	module := moduleOf(repository)
	return module != "" && Building(building, module)
}

// moduleOf is the module that a repository is of; "" of what was carried in.
func moduleOf(repository string) string {
	rest, ok := strings.CutPrefix(repository, registry.ManifestRepository(""))
	if !ok {
		return ""
	}
	module, _, _ := strings.Cut(rest, "/")
	return module
}

type planning struct {
	Facts
	entries []*Entry
	below   map[*Entry][]*Entry // what belongs to an entry
}

func newPlanning(f Facts) *planning {
	p := &planning{Facts: f, below: map[*Entry][]*Entry{}}
	at := map[Place]*Entry{}
	for _, content := range f.Contents {
		e := &Entry{Content: content}
		p.entries = append(p.entries, e)
		at[e.Place()] = e
	}
	slices.SortFunc(p.entries, func(a, b *Entry) int {
		return cmp.Or(strings.Compare(a.Repository, b.Repository), strings.Compare(a.Digest, b.Digest))
	})
	belongs := func(e *Entry, to Place) {
		if owner := at[to]; owner != nil && e != nil && owner != e {
			p.below[owner] = append(p.below[owner], e)
		}
	}
	for _, e := range p.entries {
		for _, child := range e.Children {
			belongs(at[Place{e.Repository, child}], e.Place())
		}
		for _, image := range f.Images[e.Digest] {
			belongs(at[image], e.Place())
		}
		belongs(e, Place{e.Repository, e.Subject})
	}
	return p
}

// needed is why something needs a digest, or "".
func (p *planning) needed(digest string) string {
	if why := p.Named[digest]; why != api.StaysRecent {
		return why
	}
	return ""
}

// settle gives a state to everything undecided that there is a reason for, and to all that
// belongs to it.
func (p *planning) settle(state string, why func(*Entry) string) {
	for _, e := range p.entries {
		if e.State != "" {
			continue
		}
		if reason := why(e); reason != "" {
			p.spread(e, state, reason)
		}
	}
}

func (p *planning) spread(e *Entry, state, why string) {
	e.State, e.Why = state, why
	for _, part := range p.below[e] {
		if part.State == "" {
			p.spread(part, state, why)
		}
	}
}

// cover keeps, for each blob that something needs by its own digest, one manifest that has it:
// an archive is read as a blob, and a host may know an image by the digest of its config.
func (p *planning) cover() {
	held := map[Place]bool{}
	hold := func(e *Entry) {
		for _, blob := range e.Blobs {
			held[Place{e.Repository, blob.Digest}] = true
		}
	}
	for _, e := range p.entries {
		if e.State != "" {
			hold(e)
		}
	}
	for _, e := range p.entries {
		if e.State != "" {
			continue
		}
		for _, blob := range e.Blobs {
			if why := p.needed(blob.Digest); why != "" && !held[Place{e.Repository, blob.Digest}] {
				p.spread(e, Kept, why)
				hold(e)
				break
			}
		}
	}
}

// finish has the rest go, in an order in which nothing that still resolves names what has gone.
func (p *planning) finish() Plan {
	seen := map[*Entry]bool{}
	var after Plan // whatever belongs to something stands before it
	var visit func(e *Entry)
	visit = func(e *Entry) {
		if seen[e] || e.State != "" {
			return
		}
		seen[e] = true
		for _, part := range slices.Backward(p.below[e]) {
			visit(part)
		}
		after = append(after, e)
	}
	for _, e := range slices.Backward(p.entries) {
		visit(e)
	}
	slices.Reverse(after)
	stays := slices.DeleteFunc(slices.Clone(p.entries), func(e *Entry) bool { return seen[e] })
	freed(after, stays)
	return append(after, stays...)
}

// freed says how many bytes go with each entry. What several name is counted once.
func freed(goes, stays Plan) {
	named := map[string]bool{}
	each := func(e *Entry) (size int64) {
		for _, blob := range append(slices.Clone(e.Blobs), registry.Blob{Digest: e.Digest, Size: e.Size}) {
			if !named[blob.Digest] {
				named[blob.Digest] = true
				size += blob.Size
			}
		}
		return size
	}
	for _, e := range stays {
		each(e)
	}
	for _, e := range goes {
		e.State, e.Bytes = Goes, each(e)
	}
}

// Summary is the plan as an operator reads it.
func (p Plan) Summary(grace time.Duration) api.RetentionPlan {
	out := api.RetentionPlan{Repositories: []api.RetentionRepository{}, Items: []api.RetentionItem{}}
	by := map[string]*api.RetentionRepository{}
	for _, e := range p {
		in := by[e.Repository]
		if in == nil {
			in = &api.RetentionRepository{Repository: e.Repository, Why: map[string]int{}}
			by[e.Repository] = in
		}
		switch e.State {
		case Kept:
			in.Kept++
		case Waits:
			in.Waits++
		case Goes:
			in.Goes++
			in.Bytes += e.Bytes
			out.Items = append(out.Items, api.RetentionItem{Repository: e.Repository, Digest: e.Digest, Bytes: e.Bytes, Since: e.Since})
		}
		if e.Why != "" {
			in.Why[e.Why]++
		}
		if due := e.Since.Add(grace); e.Why == api.StaysYoung && (out.Next.IsZero() || due.Before(out.Next)) {
			out.Next = due
		}
	}
	for _, in := range by {
		out.Kept, out.Waits, out.Goes, out.Bytes = out.Kept+in.Kept, out.Waits+in.Waits, out.Goes+in.Goes, out.Bytes+in.Bytes
		out.Repositories = append(out.Repositories, *in)
	}
	slices.SortFunc(out.Repositories, func(a, b api.RetentionRepository) int { return strings.Compare(a.Repository, b.Repository) })
	return out
}

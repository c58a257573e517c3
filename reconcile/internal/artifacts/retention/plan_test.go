package retention

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

var now = time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)

func digestOfName(name string) string { return schema.Digest([]byte(name)) }

// newContent returns the registry entry for an OCI manifest with one layer that nothing else shares.
func newContent(repository, name string, change func(*registry.Content)) registry.Content {
	c := registry.Content{
		Repository: repository, Digest: digestOfName(name), Size: 1, Tags: []string{registry.ContentTag(digestOfName(name))},
		Blobs: []registry.Blob{{Digest: digestOfName("layer of " + name), Size: 10}},
	}
	if change != nil {
		change(&c)
	}
	return c
}

// retentionDecisionsByName returns the retention decision for each named test manifest, as "state reason".
func retentionDecisionsByName(plan Plan, names ...string) map[string]string {
	found := map[string]string{}
	for _, e := range plan {
		for _, name := range names {
			if e.Digest == digestOfName(name) {
				found[name] = e.State + " " + e.Why
			}
		}
	}
	return found
}

func TestMakeRetainsChildrenOfRetainedContent(t *testing.T) {
	old := now.Add(-time.Hour)
	web := func(name string) registry.Content { return newContent("modules/web", name, nil) }
	attached := func(name, to string) registry.Content {
		return newContent("modules/web", name, func(c *registry.Content) { c.Subject = digestOfName(to) })
	}
	index := func(repository, name string, children ...string) registry.Content {
		return newContent(repository, name, func(c *registry.Content) {
			for _, child := range children {
				c.Children = append(c.Children, digestOfName(child))
			}
		})
	}
	postgres := "carried/docker.io/library/postgres"
	facts := Facts{
		Now: now,
		Contents: []registry.Content{
			web("declared"), attached("signed", "declared"), index("modules/web/server", "image", "amd64", "arm64"),
			newContent("modules/web/server", "amd64", nil), newContent("modules/web/server", "arm64", nil),
			web("recent"), web("young"), newContent("modules/web/server", "of young", nil), web("gone"), attached("of gone", "gone"),
			newContent("modules/db", "being built", nil), newContent("modules/old", "archive's", nil),
			newContent(postgres, "tagged", func(c *registry.Content) { c.Tags = append(c.Tags, "15") }), newContent(postgres, "by digest", nil),
		},
		Images: map[string][]Place{
			digestOfName("declared"): {{"modules/web/server", digestOfName("image")}}, digestOfName("young"): {{"modules/web/server", digestOfName("of young")}},
		},
		Named: map[string]string{
			digestOfName("declared"): api.StaysDeclared, digestOfName("recent"): api.StaysRecent, digestOfName("layer of archive's"): api.StaysRunning,
		},
		Building: []string{"db"},
		Since:    map[Place]time.Time{},
	}
	for _, c := range facts.Contents {
		facts.Since[Place{c.Repository, c.Digest}] = old
	}
	delete(facts.Since, Place{"modules/web", digestOfName("young")})
	names := []string{
		"declared", "signed", "image", "amd64", "arm64", "recent", "young", "of young", "gone", "of gone", "being built", "archive's", "tagged", "by digest",
	}
	want := map[string]string{
		"declared": "kept declared", "signed": "kept declared", "image": "kept declared", "amd64": "kept declared", "arm64": "kept declared",
		"recent": "kept recent", "young": "waits young", "of young": "waits young", "gone": "goes ", "of gone": "goes ",
		"being built": "waits building", "archive's": "kept running", "tagged": "kept carried", "by digest": "kept carried",
	}
	if got := retentionDecisionsByName(Make(facts, Rules{Grace: time.Minute}), names...); !maps.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
	want["by digest"] = "goes "
	if got := retentionDecisionsByName(Make(facts, Rules{Grace: time.Minute, Carried: true}), names...); !maps.Equal(got, want) {
		t.Errorf("with carried images:\ngot  %v\nwant %v", got, want)
	}
	facts.Building = append(facts.Building, "")
	if got := retentionDecisionsByName(Make(facts, Rules{}), "gone", "young")["gone"]; got != "waits building" {
		t.Errorf("state during a build of an unknown module = %s, want waits building", got)
	}
}

// drawRandomRegistryState generates a registry of manifests that reference each other, some of which the mesh references
// too.
func drawRandomRegistryState(t *rapid.T) Facts {
	repositories := []string{"modules/web", "modules/web/server", "modules/db", "modules/db/server", "carried/docker.io/library/postgres"}
	f := Facts{Now: now, Named: map[string]string{}, Images: map[string][]Place{}, Since: map[Place]time.Time{}}
	reasons := []string{api.StaysDeclared, api.StaysRunning, api.StaysCurrent, api.StaysRecent}
	for i := range rapid.IntRange(0, 14).Draw(t, "contents") {
		c := newContent(rapid.SampledFrom(repositories).Draw(t, "repository"), fmt.Sprint(i), nil)
		// Each manifest references only manifests generated before it, so there are no cycles.
		for _, before := range f.Contents {
			switch rapid.IntRange(0, 7).Draw(t, "relation") {
			case 0:
				c.Children = append(c.Children, before.Digest)
			case 1:
				f.Images[c.Digest] = append(f.Images[c.Digest], Place{before.Repository, before.Digest})
			case 3:
				c.Blobs = append(c.Blobs, before.Blobs[0])
			}
		}
		f.Contents = append(f.Contents, c)
		if rapid.IntRange(0, 3).Draw(t, "attached") == 0 {
			signed := newContent(c.Repository, fmt.Sprint("signed ", i), func(a *registry.Content) { a.Subject = c.Digest })
			f.Contents = append(f.Contents, signed, newContent(c.Repository, fmt.Sprint("list ", i), func(l *registry.Content) {
				l.Subject, l.Tags, l.Children = c.Digest, []string{registry.ReferrersTag(c.Digest)}, []string{signed.Digest}
			}))
		}
		if rapid.IntRange(0, 4).Draw(t, "named") == 0 {
			f.Named[c.Digest] = rapid.SampledFrom(reasons).Draw(t, "why")
		}
		if rapid.IntRange(0, 9).Draw(t, "blob named") == 0 {
			f.Named[c.Blobs[0].Digest] = rapid.SampledFrom(reasons).Draw(t, "why")
		}
		if rapid.Bool().Draw(t, "seen") {
			f.Since[Place{c.Repository, c.Digest}] = now.Add(-time.Duration(rapid.IntRange(0, 10).Draw(t, "days")) * 24 * time.Hour)
		}
	}
	f.Building = rapid.SliceOfN(rapid.SampledFrom([]string{"web", "db", "else"}), 0, 1).Draw(t, "building")
	return f
}

func drawRandomRetentionRules(t *rapid.T) Rules {
	return Rules{Grace: time.Duration(rapid.IntRange(0, 8).Draw(t, "grace")) * 24 * time.Hour, Carried: rapid.Bool().Draw(t, "carried")}
}

// referencedRegistryContent returns an entry's child manifests and images.
func referencedRegistryContent(f Facts, e *Entry) (places []Place) {
	for _, child := range e.Children {
		places = append(places, Place{e.Repository, child})
	}
	return append(places, f.Images[e.Digest]...)
}

func TestMakeLeavesNoDanglingReferences(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f, r := drawRandomRegistryState(t), drawRandomRetentionRules(t)
		plan := Make(f, r)
		if len(plan) != len(f.Contents) {
			t.Fatalf("plan has %d entries, want %d", len(plan), len(f.Contents))
		}
		deleted := map[Place]int{} // each deleted entry's index in the deletion order
		blobs := map[Place]bool{}
		for position, e := range plan {
			if e.State == Goes {
				deleted[e.Place()] = position
				continue
			}
			for _, blob := range e.Blobs {
				blobs[Place{e.Repository, blob.Digest}] = true
			}
		}
		for position, e := range plan {
			for _, part := range referencedRegistryContent(f, e) {
				if at, ok := deleted[part]; ok && (e.State != Goes || at < position) {
					t.Errorf("%v (state %s, position %d) references %v, which is deleted at position %d", e.Place(), e.State, position, part, at)
				}
			}
			for _, blob := range e.Blobs {
				if why := f.Named[blob.Digest]; why != "" && why != api.StaysRecent && !blobs[Place{e.Repository, blob.Digest}] {
					t.Errorf("blob %v is needed (%s), but no retained manifest contains it", blob, why)
				}
			}
			if e.State != Goes && e.Subject == "" {
				for _, other := range plan {
					if other.Repository == e.Repository && other.Subject == e.Digest && other.State == Goes {
						t.Errorf("%v is retained, but its attachment is deleted", e.Place())
					}
				}
			}
		}
	})
}

func TestMakeNeverDeletesProtectedContent(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f, r := drawRandomRegistryState(t), drawRandomRetentionRules(t)
		for _, e := range Make(f, r) {
			if e.State != Goes {
				continue
			}
			since, seen := f.Since[e.Place()]
			module := repositoryModule(e.Repository)
			switch {
			case f.Named[e.Digest] != "":
				t.Errorf("deleted %v, which is referenced (%s)", e.Place(), f.Named[e.Digest])
			case !seen && r.Grace > 0, seen && now.Sub(since) < r.Grace:
				t.Errorf("deleted %v within its grace period (unneeded since %s)", e.Place(), since)
			case module == "" && !r.Carried:
				t.Errorf("deleted imported image %v", e.Place())
			case module != "" && Building(f.Building, module):
				t.Errorf("deleted %v while its module is being built", e.Place())
			}
		}
	})
}

func TestMakeIsIdempotent(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f, r := drawRandomRegistryState(t), drawRandomRetentionRules(t)
		sizes := func(contents []registry.Content) (total int64) {
			named := map[string]int64{}
			for _, c := range contents {
				named[c.Digest] = c.Size
				for _, blob := range c.Blobs {
					named[blob.Digest] = blob.Size
				}
			}
			for size := range maps.Values(named) {
				total += size
			}
			return total
		}
		plan := Make(f, r)
		before, summary := sizes(f.Contents), plan.Summary(r.Grace)
		f.Contents = nil
		for _, e := range plan {
			if e.State != Goes {
				f.Contents = append(f.Contents, e.Content)
			}
		}
		if freed := before - sizes(f.Contents); summary.Bytes != freed {
			t.Errorf("planned bytes = %d, want %d", summary.Bytes, freed)
		}
		if again := Make(f, r).Summary(r.Grace); again.Goes != 0 || again.Kept != summary.Kept || again.Waits != summary.Waits {
			t.Errorf("first plan = %+v, second = %+v; want the same retained content and no deletions", summary, again)
		}
	})
}

func TestMoreReferencesNeverCauseMoreDeletions(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f, r := drawRandomRegistryState(t), drawRandomRetentionRules(t)
		for _, c := range f.Contents {
			delete(f.Named, c.Blobs[0].Digest) // exclude blob references: any manifest with the blob can be kept for one, so the choice may change
		}
		deletions := func() (places []Place) {
			for _, e := range Make(f, r) {
				if e.State == Goes {
					places = append(places, e.Place())
				}
			}
			return places
		}
		before := deletions()
		for _, c := range f.Contents {
			if f.Named[c.Digest] == "" && rapid.Bool().Draw(t, "named now") {
				f.Named[c.Digest] = api.StaysDeclared
			}
		}
		for _, place := range deletions() {
			if !slices.Contains(before, place) {
				t.Errorf("adding references caused the deletion of %v", place)
			}
		}
	})
}

func TestBaseImageIsRetainedWhileReferencedOrBuilding(t *testing.T) {
	t.Parallel()
	contents := []registry.Content{
		newContent(registry.UpstreamRepository, "amd64", nil),
		newContent(registry.UpstreamRepository, "reduced index", func(c *registry.Content) {
			c.Subject, c.Children = digestOfName("upstream"), []string{digestOfName("amd64")}
		}),
	}
	for want, facts := range map[string]Facts{
		Kept:  {Named: map[string]string{digestOfName("upstream"): api.StaysRecent}},
		Waits: {Building: []string{"web"}},
		Goes:  {},
	} {
		facts.Contents, facts.Now = contents, now
		for _, entry := range Make(facts, Rules{}) {
			if entry.State != want {
				t.Errorf("state of %s = %s, want %s", entry.Digest, entry.State, want)
			}
		}
	}
}

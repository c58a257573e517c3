package builder_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/build/provenance"
	"github.com/mesh-control/mesh/internal/engineread"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// The toolchain's version stays the same here, so the recipe does not show the change.
func TestLongBundleFollowsItsToolchainTag(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t)).withEngine(testenv.Engine(t))
	image := r.importFakeNodeJSImage()
	r.Toolchains = r.containerToolchains(map[string]string{compile.Node: image})
	repo := testenv.Git(t)
	for file, text := range shellProject {
		repo.Write(file, text)
	}
	repo.Write("module.json", `{"name": "m", "artifacts": {"prog": {"kind": "bundle", "path": "."}},
		"resources": [{"id": "run", "type": "container", "artifact": "prog"}]}`)
	repo.Commit("a bundle")
	first := r.mustBuild(schema.Job{Repository: repo.URL()})
	if first.Toolchains != nil {
		t.Errorf("toolchains for an older controller = %v, want none", first.Toolchains)
	}
	rebuild := func(recorded map[string]string, verify bool, want schema.Outcome, wantDigest string) schema.Result {
		t.Helper()
		job := newRebuildJob(repo, first)
		job.Toolchains, job.Verify = recorded, verify
		result := r.build(job)
		if result.Outcome != want || result.Toolchains[image] != wantDigest || (result.Digest == first.Digest) != (want == schema.OutcomeUnchanged) {
			t.Fatalf("recorded %v, verify %t: outcome = %s (%+v), toolchains = %v, want %s with %s",
				recorded, verify, result.Outcome, result.Error, result.Toolchains, want, wantDigest)
		}
		return result
	}
	old, err := r.client.ResolveUpstream(t.Context(), image)
	noError(t, err)
	unknown := map[string]string{}
	recorded := rebuild(unknown, false, schema.OutcomeUnchanged, old).Toolchains
	rebuild(recorded, false, schema.OutcomeUnchanged, old)

	r.importFakeNodeJSImage(archive.Text("patch-level", "two"))
	patched, err := r.client.ResolveUpstream(t.Context(), image)
	noError(t, err)
	rebuild(unknown, false, schema.OutcomeBuilt, patched)
	if log := rebuild(recorded, true, schema.OutcomeUnchanged, old).Log; !strings.Contains(log, "compiled in "+image+", "+old) {
		t.Errorf("the verification did not compile in the recorded image:\n%s", log)
	}
	_, err = r.Toolchains[compile.Node].Version(t.Context())
	noError(t, errors.Join(err, r.Engine.RemoveTags(t.Context(), "mesh-toolchain/"+r.owner, "", ""))) // simulate docker image prune
	used := r.verifyProvenance(rebuild(recorded, false, schema.OutcomeBuilt, patched)).Predicate.BuildDefinition.ResolvedDependencies
	if !slices.ContainsFunc(used, func(r provenance.Resource) bool { return r.URI == image && "sha256:"+r.Digest["sha256"] == patched }) {
		t.Errorf("provenance = %+v, want %s at %s", used, image, patched)
	}
}

func TestReplacedToolchainImageIsRemovedOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		r := newTestRig(t, "one", registrytest.Start(t)).withEngine(address)
		listTags := func() (tags []string) {
			api, err := client.New(client.WithHost(address))
			if err != nil {
				t.Fatal(err)
			}
			defer api.Close()
			images, err := engineread.List(t.Context(), api.ImageList, client.ImageListOptions{Filters: client.Filters{}.Add("reference", "mesh-toolchain/"+r.owner)})
			if err != nil {
				t.Fatal(err)
			}
			for _, image := range images.Items {
				tags = append(tags, image.RepoTags...)
			}
			return tags
		}
		old := r.containerToolchains(map[string]string{compile.Node: r.importFakeNodeJSImage()})
		if _, err := old[compile.Node].Version(t.Context()); err != nil || len(listTags()) != 1 {
			t.Fatalf("tags = %q, %v; want one", listTags(), err)
		}
		before := listTags()
		const other = "docker.io/library/other:1"
		if _, err := r.client.PushLayout(t.Context(), writeTinyOCILayout(t, r.client), other); err != nil {
			t.Fatal(err)
		}
		newer := r.containerToolchains(map[string]string{compile.Node: other})
		_, _ = newer[compile.Node].Version(t.Context()) // loads the image, then fails because it lacks Node.js
		if now := listTags(); len(now) != 1 || now[0] == before[0] {
			t.Errorf("tags = %q, want one that replaces %q", now, before)
		}
		if err := toolchain.Forget(t.Context(), r.Engine, nil); err != nil || len(listTags()) > 0 {
			t.Errorf("tags after Forget = %q, %v; want none", listTags(), err)
		}
	})
}

func TestOldCachesExpire(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	repo := testenv.Git(t)
	writeSiteModule(repo, ".", "a")
	repo.Commit("a module")
	r.mustBuild(schema.Job{Repository: repo.URL()})
	cached := filepath.Join(r.Work, builder.Caches, "go", "mod", "fetched")
	if err := os.MkdirAll(cached, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		age                    time.Duration
		otherBuild, wantExists bool
	}{{toolchain.CacheAge - time.Hour, false, true}, {toolchain.CacheAge + time.Hour, true, true}, {toolchain.CacheAge + time.Hour, false, false}} {
		other := filepath.Join(r.Work, builder.Builds, "of-another-worker")
		err := os.RemoveAll(other)
		if step.otherBuild {
			err = os.Mkdir(other, 0o700)
		}
		if err != nil {
			t.Fatal(err)
		}
		then := time.Now().Add(-step.age)
		if err := os.Chtimes(filepath.Join(r.Work, builder.Caches, "since"), then, then); err != nil {
			t.Fatal(err)
		}
		if result := r.Build(t.Context(), schema.Job{ID: "next", Repository: repo.URL()}, nil); result.Error != nil {
			t.Fatal(result.Error)
		}
		if _, err := os.Stat(cached); (err == nil) != step.wantExists {
			t.Errorf("at age %s: stat error = %v, want cache to exist: %t", step.age, err, step.wantExists)
		}
	}
}

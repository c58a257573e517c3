package builder_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/engineread"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// After a toolchain image's tag has moved, a second builder must still use the digest that the first one
// pinned. Both must record that digest in their provenance.
func TestLongBuildersSharePinnedToolchainImage(t *testing.T) {
	t.Parallel()
	reg := registrytest.Start(t)
	digests, image := map[string]bool{}, ""
	for _, name := range []string{"first", "second"} {
		r := newTestRig(t, name, reg).withEngine(testenv.Engine(t))
		if image == "" {
			image = r.importFakeNodeJSImage()
		} else if _, err := r.client.PushLayout(t.Context(), writeTinyOCILayout(t, r.client), image); err != nil { // move the tag to an image without Node.js
			t.Fatal(err)
		}
		r.Toolchains = r.containerToolchains(map[string]string{compile.Node: image})
		repo := testenv.Git(t)
		for file, text := range shellProject {
			repo.Write(file, text)
		}
		repo.Write("module.json", `{"name": "m", "artifacts": {"prog": {"kind": "bundle", "path": "."}}}`)
		repo.Commit("a bundle")
		if _, err := r.Toolchains[compile.Node].Version(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := r.Engine.RemoveTags(t.Context(), "mesh-toolchain/"+r.owner, "", ""); err != nil { // simulate docker image prune
			t.Fatal(err)
		}
		result := r.mustBuild(schema.Job{Repository: repo.URL()})
		for _, used := range r.verifyProvenance(result).Predicate.BuildDefinition.ResolvedDependencies {
			if used.URI == image {
				digests[used.Digest["sha256"]] = true
				if !strings.Contains(result.Log, "compiled in "+image+", sha256:"+used.Digest["sha256"]) {
					t.Errorf("the log does not name the toolchain image:\n%s", result.Log)
				}
			}
		}
	}
	if len(digests) != 1 {
		t.Errorf("toolchain digests = %v, want exactly one", digests)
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

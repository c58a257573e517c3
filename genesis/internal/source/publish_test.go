package source

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// publishRelease imports a repository with its own history, as each release has, and publishes it.
func publishRelease(t *testing.T, l layout.Layout, manifest string, remote schema.Credential) (string, error) {
	t.Helper()
	release := testenv.Git(t)
	release.Write("modules/controller/module.json", manifest)
	release.Commit("Release")
	if _, err := Import(t.Context(), l, release.Bare); err != nil {
		t.Fatal(err)
	}
	return Publish(t.Context(), l, remote)
}

func TestPublishOnlyAddsCommits(t *testing.T) {
	t.Parallel()
	l, remote := layout.Layout{Dir: t.TempDir()}, schema.Credential{URL: t.TempDir()}
	if _, err := runGit(t.Context(), remote.URL, "init", "--bare"); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ manifest, commits string }{{"one", "1"}, {"two", "2"}, {"two", "2"}} {
		commit, err := publishRelease(t, l, step.manifest, remote)
		if err != nil {
			t.Fatal(err)
		}
		head, _ := RemoteHead(t.Context(), remote)
		commits, _ := runGit(t.Context(), remote.URL, "rev-list", "--count", "main")
		manifest, _ := runGit(t.Context(), remote.URL, "show", "main:modules/controller/module.json")
		if head != commit || commits != step.commits || manifest != step.manifest {
			t.Errorf("main is %s with %s commits and manifest %q, want %s and %+v", head, commits, manifest, commit, step)
		}
		if subject, _ := runGit(t.Context(), remote.URL, "log", "-1", "--format=%s", "main"); subject != "Release" {
			t.Errorf("subject = %q, want that of the release's commit", subject)
		}
	}
}

func TestPublishRefusesRepositoryWithOtherContent(t *testing.T) {
	t.Parallel()
	application := testenv.Git(t)
	application.Write("README.md", "An application")
	before, remote := application.Commit("First"), schema.Credential{URL: application.Bare}
	_, err := publishRelease(t, layout.Layout{Dir: t.TempDir()}, "one", remote)
	if head, _ := RemoteHead(t.Context(), remote); err == nil || !strings.Contains(err.Error(), "empty repository") || head != before {
		t.Errorf("Publish = %v and main is %s, want a refusal and %s", err, head, before)
	}
}

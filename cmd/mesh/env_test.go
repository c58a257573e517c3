package main

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// environmentFixture has a real catalogue, builder and host, and a repository with the module shop.
type environmentFixture struct {
	*pipelineFixture
	host      *hostFixture
	url       string
	port      int // default of the setting "port"
	forgeDown atomic.Bool
}

// commitShop commits a module whose container has the extra fields and the variable VERSION.
func (f *environmentFixture) commitShop(branch, version, fields string) {
	f.repo.Run("symbolic-ref", "HEAD", "refs/heads/"+branch)
	f.repo.Write("module.json", fmt.Sprintf(`{"name": "shop", "settings": {"port": {"type": "integer", "default": %d}},
		"artifacts": {"app": {"kind": "upstream", "reference": %q}}, "own-secrets": {"key": {}},
		"resources": [{"id": "app", "type": "container", "artifact": "app", "command": ["serve", ":80", "/word"],
			"health": {"exec": ["/app", "test", "/word"]}, "env": {"VERSION": %q, "KEY": "${secret.key}"}, %s}]}`,
		f.port, f.host.image, version, fields))
	f.repo.Commit(version)
}

func (f *environmentFixture) await(description string, condition func() bool) {
	f.t.Helper()
	testenv.Eventually(f.t, 4*testenv.Timeout, description, condition, func() string {
		return f.run("env", "ls").stdout + f.run("builds").stdout + f.run("status").stdout + f.run("doctor").stdout
	})
}

func (f *environmentFixture) awaitVersion(module, version string) {
	f.t.Helper()
	f.await(module+" runs "+version, func() bool {
		return f.run("exec", module+"/app", "--", "/app", "env", "VERSION", version).code == exitDone
	})
}

// containers returns the ID and networks of each module's container.
func (f *environmentFixture) containers() map[string]string {
	f.t.Helper()
	list, err := f.host.engine.List(f.t.Context(), map[string]string{engine.LabelNode: "n2", engine.LabelID: "app"})
	if err != nil {
		f.t.Fatal(err)
	}
	byModule := map[string]string{}
	for _, c := range list {
		byModule[c.Labels[engine.LabelModule]] = fmt.Sprint(c.ID, c.Networks)
	}
	return byModule
}

func TestLongProductionStagingAndPreviewShareANode(t *testing.T) {
	host := newHostFixture(t)
	f := &environmentFixture{pipelineFixture: newPipelineOn(host.mesh, host.store), host: host, port: testenv.FreePort(t)}
	f.url = f.repo.URLWithMiddleware(func(w http.ResponseWriter, _ *http.Request) http.ResponseWriter {
		if f.forgeDown.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return nil
		}
		return w
	})
	f.startCatalogue(t.TempDir())
	f.startBuilder("n1")
	f.run("node", "cordon", "n1").wantExit(exitDone)

	f.deployTheSameModuleTwice()
	before := f.containers()
	f.commitShop("main", "unreleased", `"init": false`)
	f.run("build", "shop").wantExit(exitDone)
	f.deployPreview()
	f.removePreview()
	if after := f.containers(); !maps.Equal(after, before) {
		t.Errorf("containers after the preview = %v, want %v", after, before)
	}

	f.run("repo", "auto", f.url, "deploy").wantExit(exitDone)
	f.awaitVersion("shop", "unreleased")
	f.run("env", "rm", "staging", "-y").wantExit(exitDone)
	f.await("staging has stopped", func() bool { return len(f.containers()) == 1 })
	f.run("env", "ls").wantStdout("data is kept")
}

func (f *environmentFixture) deployTheSameModuleTwice() {
	const ports = `"ports": [{"container": 80, "host": "${port}", "address": "127.0.0.1"}]`
	f.commitShop("main", "one", ports)
	f.commitShop("staging", "two", ports)
	f.run("module", "check", f.repo.Dir).wantExit(exitDone)
	f.run("repo", "add", f.url, "--ref", "main").wantExit(exitDone)
	f.run("repo", "add", f.url, "--ref", "staging").wantExit(exitUsage).wantStderr("from main to staging", "--env")
	f.run("repo", "add", f.url, "--ref", "staging", "--env", "staging").wantExit(exitDone).wantStdout("shop-staging")
	f.run("deploy", "shop", "-y").wantExit(exitDone)
	if r := f.run("deploy", "shop-staging", "-y"); !strings.Contains(r.stdout+r.stderr, "an operator must set the host port") {
		f.t.Errorf("deploy without a port = %+v, want a refusal", r)
	}
	f.run("deploy", "shop-staging", "--set", "port="+strconv.Itoa(testenv.FreePort(f.t)), "-y").wantExit(exitDone)
	f.awaitVersion("shop", "one")
	f.awaitVersion("shop-staging", "two")

	// Production's ref can still be polled, but that says nothing about staging's newest commit.
	f.repo.Run("branch", "-m", "staging", "renamed")
	f.run("deploy", "shop-staging", "-y").wantExit(exitFailed).wantStderr("nothing was deployed")
	f.repo.Run("branch", "-m", "renamed", "staging")
	f.run("repo", "refresh").wantExit(exitDone)
	f.run("build", "shop-staging").wantExit(exitDone)
}

func (f *environmentFixture) deployPreview() {
	f.commitShop("preview/a", "refused", fmt.Sprintf(`"mounts": [{"source": %q, "target": "/data"}]`, f.t.TempDir()))
	f.run("repo", "add", f.url, "--previews", "preview/*").wantExit(exitDone).wantStdout("shop-preview-a")
	if r := f.run("build", "shop-preview-a"); !strings.Contains(r.stdout+r.stderr, "mesh env allow previews host-paths") {
		f.t.Errorf("build with a host mount = %+v, want a refusal", r)
	}
	f.commitShop("preview/a", "three", `"mounts": [{"volume": "data", "target": "/data"}]`)
	f.run("node", "cordon", "n2").wantExit(exitDone)
	f.run("repo", "auto", f.url, "deploy", "--env", "previews").wantExit(exitDone).wantStdout("each branch to its own preview")
	f.await("the preview waits for a node", func() bool {
		var waiting bool
		err := f.Pool.QueryRow(f.t.Context(), `SELECT error LIKE '%no node fits%' FROM mesh.automatic_attempts WHERE action = 'deploy'`).Scan(&waiting)
		return err == nil && waiting
	})
	f.run("node", "uncordon", "n2", "-y").wantExit(exitDone)
	f.awaitVersion("shop-preview-a", "three")
	f.run("exec", "shop-preview-a/app", "--", "/app", "append", "/data/rows", "kept", "/word", "0").wantExit(exitDone)
	if got := f.containers(); !strings.Contains(got["shop-preview-a"], "[mesh.n2.preview.") ||
		!strings.HasSuffix(got["shop-staging"], "[mesh.n2.env.staging.default]") {
		f.t.Errorf("containers = %v, want each environment on its own network", got)
	}
}

func (f *environmentFixture) removePreview() {
	commit := strings.TrimSpace(f.repo.Run("rev-parse", "preview/a"))
	f.forgeDown.Store(true)
	// A listing that the forge has already accepted could still see the deletion.
	f.run("repo", "refresh")
	f.await("every poll fails", func() bool {
		var failing bool
		err := f.Pool.QueryRow(f.t.Context(), `SELECT bool_and(state = 'Unreachable') FROM catalogue.repositories WHERE NOT removed`).Scan(&failing)
		return err == nil && failing
	})
	f.repo.Run("update-ref", "-d", "refs/heads/preview/a")
	f.run("repo", "refresh")
	if got := f.run("env", "ls").wantStdout("Unreachable").stdout; strings.Contains(got, "removed") {
		f.t.Errorf("environments while the forge is down:\n%swant none removed", got)
	}
	f.forgeDown.Store(false)
	f.run("repo", "refresh")
	f.await("the preview has stopped", func() bool { return len(f.containers()) == 2 })

	f.repo.Run("update-ref", "refs/heads/preview/a", commit)
	f.awaitVersion("shop-preview-a", "three")
	f.run("exec", "shop-preview-a/app", "--", "/app", "cat", "/data/rows").wantStdout("kept")

	f.run("repo", "add", f.url, "--previews", "preview/*", "--preview-grace", "0s").wantExit(exitDone)
	f.repo.Run("update-ref", "-d", "refs/heads/preview/a")
	f.await("the preview is deleted", func() bool { return !strings.Contains(f.run("env", "ls").stdout, "preview-a") })
	if left := f.run("volume", "ls").stdout + f.run("status").stdout + f.run("secret", "ls").stdout; strings.Contains(left, "preview-a") {
		f.t.Errorf("the deleted preview is still listed:\n%s", left)
	}
}

func TestLongExistingPreviewIsDeployedOnceProductionIsAssigned(t *testing.T) {
	p := newPipelineFixture(t)
	p.startCatalogue(t.TempDir())
	p.startBuilder("n1")
	url := p.repo.URL()
	p.repo.Run("branch", "a")
	p.repo.Write("site/module.json", `{"name": "site", "resources": [{"id": "files", "type": "directory", "path": "/srv/production"}]}`)
	p.repo.Commit("leave /srv/site to the preview")
	p.run("repo", "add", url, "--previews", "a").wantExit(exitDone)
	p.run("env", "allow", "previews", "host-paths").wantExit(exitDone)
	p.run("repo", "auto", url, "deploy").wantExit(exitDone)
	awaitRow := func(description, query string) {
		testenv.Eventually(t, testenv.Timeout, description, func() bool {
			found, err := p.Pool.Exec(t.Context(), query, "site-preview-a")
			return err == nil && found.RowsAffected() > 0
		}, func() string { return p.run("builds").stdout + p.run("doctor").stdout })
	}
	awaitRow("the preview is skipped", `SELECT FROM mesh.automatic_attempts WHERE module = $1 AND action = 'deploy'`)
	p.run("assign", "site", "--node", "n1").wantExit(exitDone)
	awaitRow("the preview is released", `SELECT FROM mesh.releases WHERE module = $1`)
}

func TestLongEnvironmentsHaveTheirOwnNamesAndBuildSecrets(t *testing.T) {
	p := newPipelineFixture(t)
	p.startCatalogue(t.TempDir())
	remote := p.repo.Remotes()[1]
	url := remote.URL
	p.repo.Run("branch", "a")
	p.repo.Run("branch", "b")
	p.run("repo", "add", url, "--env", "qa").wantExit(exitDone).wantStdout("AuthenticationFailed")
	reconciletest.Do(p.Mesh, api.RepositoryCredential, api.RepositoryCredentialIn{URL: url, Credential: *remote.Credential})
	p.waitForState(url, catalogue.StateOK)
	p.run("repo", "add", url, "--previews", "*", "--preview-limit", "1").wantStdout("site-qa", "site-preview-a", "b (the limit is 1)")

	for args, want := range map[string]string{
		"repo add URL --env Q":                        "invalid environment name",
		"repo add URL --env preview-a":                "reserved",
		"repo add URL --env qa --ref b":               "from HEAD to b",
		"repo add URL --previews [ -y":                "invalid branch pattern",
		"repo add URL --previews * --preview-limit 0": "between 1 and 100",
		"repo auto URL always":                        "unknown policy",
		"repo rm URL -y":                              "mesh env rm",
		"env allow qa root":                           "unknown permission",
		"env allow preview-a labels":                  "configured together",
		"env rm preview-a -y":                         "delete the branch",
	} {
		p.run(strings.Fields(strings.ReplaceAll(args, "URL", url))...).wantStderr(want)
	}
	p.run("env", "allow", "previews", "labels", "devices").wantStdout(": devices, labels")
	p.run("env", "deny", "previews", "devices").wantStdout(": labels")

	owners := map[string]string{"site": "", "site-qa": "qa", "site-preview-a": "previews"}
	for module, owner := range owners {
		p.runWithInput(t.Context(), "value", nil, "repo", "secret", "set", url, module, "--env", owner).wantExit(exitDone)
	}
	request := p.connectUpToDateBuilder("n1")
	for module := range owners {
		job, access := request(api.BuildRequestIn{Modules: []string{module}})
		if got := slices.Collect(maps.Keys(access.Secrets)); job.Module != module || !slices.Equal(got, []string{module}) {
			t.Errorf("build of %s: module = %s, secrets = %v, want only its own", module, job.Module, got)
		}
	}

	// The environment must neither replace nor delete a module that was built from an unwatched repository.
	p.Hold(builtResult("site-eu", "1", nil))
	p.run("repo", "add", url, "--env", "eu").wantExit(exitDone)
	p.run("build", "site-eu").wantStderr("cannot use the name site-eu")
	for _, name := range []string{"eu", "qa", "previews"} {
		p.run("env", "rm", name, "--delete-data", "-y").wantExit(exitDone)
	}
	reconciletest.Until(t, "the environments are deleted", func() bool { return p.run("env", "ls").hasLine("no environments") })
	p.run("status").wantStdout("site-eu")
	p.run("repo", "rm", url, "-y").wantExit(exitDone)
}

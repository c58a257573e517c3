package controllertest

import (
	"bytes"
	"compress/gzip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// StartBuilder starts a fake builder that reports the Git clone phase and then publishes the result that
// buildFn returns.
func (m *Fixture) StartBuilder(node string, buildFn func(schema.Job) *schema.Result) *reconciletest.Builder {
	m.T.Helper()
	return m.Builder(node, func(work reconciletest.Work) *schema.Result {
		work.Say(schema.PhaseClone, "cloning "+work.Path)
		return buildFn(work.Job)
	})
}

// SuccessfulBuildFunc returns a build function that succeeds with the given module version.
func SuccessfulBuildFunc(version string) func(schema.Job) *schema.Result {
	return func(job schema.Job) *schema.Result {
		name := strings.TrimPrefix(job.Path, "modules/")
		r := reconciletest.Result(reconciletest.Manifest(name, version, reconciletest.Current))
		return &r
	}
}

// FailedResult returns the result of a build that failed before reading the module.
func FailedResult(job schema.Job, message string) *schema.Result {
	now := time.Now().UTC()
	return &schema.Result{
		Schema: 1, ID: job.ID, Outcome: schema.OutcomeFailed, Repository: job.Repository, Path: job.Path, Ref: job.Ref,
		Error: &schema.BuildError{Reason: "ToolchainFailed", Message: message, Remedy: "correct it"}, Builder: "b", Started: now, Ended: now,
	}
}

// CompileErrorResult returns the result of a build that cloned the given version of the module but failed to
// compile it.
func CompileErrorResult(job schema.Job, version, message string) *schema.Result {
	r := FailedResult(job, message)
	built := SuccessfulBuildFunc(version)(job)
	r.Module, r.Commit, r.Tree = built.Module, built.Commit, built.Tree
	return r
}

// WaitForBuilds waits until all builds have ended and returns them.
func (m *Fixture) WaitForBuilds(builds []api.Build) []api.Build {
	m.T.Helper()
	var ids []string
	for _, build := range builds {
		ids = append(ids, build.ID)
	}
	var out []api.Build
	reconciletest.Until(m.T, "the builds end", func() bool {
		out = reconciletest.Do(m.Mesh, api.BuildWatch, api.BuildWatchIn{IDs: ids}).Builds
		return !slices.ContainsFunc(out, func(b api.Build) bool { return b.Ended.IsZero() })
	})
	return out
}

// UpstreamTag names an image that the tests import into the mesh's registry. Its hostname is a closed local port, so
// it cannot be pulled from upstream.
const UpstreamTag = "127.0.0.1:1/borrowed:1"

// PushRandomImageToTag pushes a new random image under [UpstreamTag] and returns the image's digest.
func PushRandomImageToTag(t *testing.T, client *registry.Client) string {
	t.Helper()
	return registrytest.PushRandomImage(t, client, UpstreamTag)
}

// PollUpstreamTags restarts the controller so that it polls upstream tags every second. It returns a client for its new registry.
func (m *Fixture) PollUpstreamTags() *registry.Client {
	m.T.Helper()
	store := registrytest.Start(m.T)
	m.Stop()
	m.Config.RegistryKey = store.Key
	m.Config.UpstreamInterval = time.Second
	m.Start()
	m.Uses(reconcile.Registry{URL: store.URL, CA: store.CA, Fingerprint: store.Fingerprint})
	return store.Client(m.T)
}

// SnapshotPart returns an upload of the module shop, which has one file with the given content.
func SnapshotPart(t testing.TB, page string) api.SnapshotPart {
	t.Helper()
	var packed bytes.Buffer
	zipper := gzip.NewWriter(&packed)
	FailOn(t, archive.Pack(zipper, []archive.Entry{archive.Text("module.json", `{"name": "shop"}`), archive.Text("page", page)}))
	FailOn(t, zipper.Close())
	return api.SnapshotPart{
		Module: "shop", Origin: "laptop:/shop", Digest: schema.Digest(packed.Bytes()), Last: true, Data: packed.Bytes(),
		Checkout: &api.Checkout{Head: reconciletest.Hex40(page), Subject: page},
	}
}

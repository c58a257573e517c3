package builder_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { testenv.Run(toolchainCleaner{m}, registrytest.Leaks()) }

// signingKey signs the provenance of every test builder.
var signingKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

// testRig is a builder under test, together with its registry and container engine.
type testRig struct {
	*builder.Builder
	t          testing.TB
	registry   *registrytest.Registry
	client     *registry.Client
	address    string // container engine address
	owner      string // unique label for this builder's objects in the shared engine
	sealingKey []byte // decrypts the secrets sealed by grantSecrets
}

// findLocalToolchains locates the installed toolchains. It caches the result, because it starts a program for
// each language.
var findLocalToolchains = sync.OnceValues(func() (map[string]toolchain.Toolchain, error) {
	goCache, err := exec.Command("go", "env", "GOCACHE").Output()
	if err != nil {
		return nil, err
	}
	found := map[string]toolchain.Toolchain{}
	for _, language := range compile.Languages() {
		program, err := toolchain.Find(context.Background(), language)
		if errors.Is(err, toolchain.ErrNotInstalled) {
			continue
		}
		if err != nil {
			return nil, err
		}
		caches := map[string]string{}
		for _, name := range compile.Caches(language) {
			caches[name] = filepath.Join(sharedCacheDir, language, name)
		}
		if language == compile.Go { // use the machine's GOCACHE, which already has the compiled standard library
			caches["build"] = strings.TrimSpace(string(goCache))
		}
		found[language] = toolchain.Host{Language: language, Program: program, Caches: caches, Trusted: true}
	}
	return found, nil
})

// localToolchains returns the locally installed toolchains, configured to run project code.
func localToolchains(t testing.TB) map[string]toolchain.Toolchain {
	t.Helper()
	found, err := findLocalToolchains()
	noError(t, err)
	return maps.Clone(found)
}

// newTestRig starts a builder that has a registry and the machine's toolchains, and no engine.
func newTestRig(t testing.TB, name string, reg *registrytest.Registry) *testRig {
	t.Helper()
	client := reg.Client(t)
	r := &testRig{t: t, registry: reg, client: client, Builder: &builder.Builder{
		Name: name, Work: t.TempDir(), Registry: client,
		Toolchains: localToolchains(t), SigningKey: func() (ed25519.PrivateKey, error) { return signingKey, nil },
	}}
	if err := r.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	})
	return r
}

// sharedCacheDir persists between runs, to avoid repeated compilation and image assembly.
var sharedCacheDir = filepath.Join(os.TempDir(), fmt.Sprint("mesh-builder-test-cache-", os.Getuid()))

// withEngine gives the builder the container engine at an address.
func (r *testRig) withEngine(address string) *testRig {
	r.t.Helper()
	r.address, r.owner = address, r.Name+"-"+strings.ToLower(rand.Text())
	e, err := engine.Open(address, r.owner)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = e.Close() })
	r.Engine = e
	return r
}

// build runs a job. It prints the build log if the test has failed or is verbose.
func (r *testRig) build(job schema.Job) schema.Result {
	r.t.Helper()
	return r.buildWithContext(r.t.Context(), job)
}

func (r *testRig) buildWithContext(ctx context.Context, job schema.Job) schema.Result {
	r.t.Helper()
	job.Schema = schema.Version
	if job.ID == "" {
		job.ID = "b-1"
	}
	result := r.Build(ctx, job, nil)
	if r.t.Failed() || testing.Verbose() {
		r.t.Log(result.Log)
	}
	return result
}

// mustBuild runs a job and fails the test unless the outcome is "built".
func (r *testRig) mustBuild(job schema.Job) schema.Result {
	r.t.Helper()
	result := r.build(job)
	if result.Outcome != schema.OutcomeBuilt {
		r.t.Fatalf("outcome = %s (%+v), want built\n%s", result.Outcome, result.Error, result.Log)
	}
	return result
}

// mustFail runs a job and fails the test unless it has the given outcome and reason.
func (r *testRig) mustFail(job schema.Job, outcome schema.Outcome, reason string) schema.Result {
	r.t.Helper()
	result := r.build(job)
	if result.Error == nil || result.Outcome != outcome || result.Error.Reason != reason {
		r.t.Fatalf("outcome %s: %+v, want %s %s\n%s", result.Outcome, result.Error, outcome, reason, result.Log)
	}
	if result.Manifest != nil || result.Digest != "" {
		r.t.Error("the result of an unsuccessful build has a manifest")
	}
	return result
}

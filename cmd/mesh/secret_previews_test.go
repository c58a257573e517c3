package main

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// secretsFixture has a real catalogue, and a fake host n1 that decrypts the variables of its containers.
type secretsFixture struct {
	*pipelineFixture
	mu     sync.Mutex
	values map[string][]string // by module, in the order of its references
}

func newSecretsFixture(t *testing.T) *secretsFixture {
	t.Helper()
	f := &secretsFixture{pipelineFixture: newPipelineOn(newMesh(t), registrytest.Start(t))}
	node := f.Join("n1", shopHostCapabilities...)
	node.Listen(func(d schema.Declaration) {
		values := map[string][]string{}
		for _, r := range d.Resources {
			for _, name := range []string{"shared", "local"} {
				if sealed, ok := r.Secrets[schema.Reference{Kind: schema.RefSecret, Name: name}.SecretKey()]; ok {
					value, err := pki.Open(node.Sealing, sealed)
					if err != nil {
						t.Error(err)
					}
					values[schema.ModuleOf(r.ID)] = append(values[schema.ModuleOf(r.ID)], string(value))
				}
			}
		}
		f.mu.Lock()
		f.values = values
		f.mu.Unlock()
		node.Report(func(r *schema.Report) {
			reconciletest.Applied(r, d)
			r.Capabilities = shopHostCapabilities
		})
	})
	f.repo.Write("module.json", `{"name": "shop"}`)
	f.repo.Commit("first")
	f.repo.Run("branch", "preview/a")
	f.repo.Run("branch", "preview/b")
	f.startCatalogue(t.TempDir())
	f.run("repo", "add", f.repo.URL(), "--previews", "preview/*").wantExit(exitDone).wantStdout("shop-preview-a", "shop-preview-b")
	return f
}

// build records a version of shop, or of one of its previews, that uses the named given secrets.
func (f *secretsFixture) build(module string, secrets ...string) {
	f.Hold(builtResult(module, fmt.Sprint(secrets), func(m *schema.Manifest) {
		m.Source.Repository, m.Source.Path = f.repo.URL(), ""
		m.Source.Environment = strings.TrimPrefix(strings.TrimPrefix(module, "shop"), "-")
		m.OwnSecrets, m.Resources[0].Env = map[string]schema.OwnSecret{}, map[string]string{}
		for _, name := range secrets {
			m.OwnSecrets[name] = schema.OwnSecret{Given: true, Shared: name == "shared"}
			m.Resources[0].Env[name] = "${secret." + name + "}"
		}
	}))
}

func (f *secretsFixture) give(value, args string) result {
	f.t.Helper()
	return f.runWithInput(f.t.Context(), value, nil, strings.Fields("secret give "+args)...)
}

func (f *secretsFixture) deploy(module string) result {
	f.t.Helper()
	f.run("assign", module, "--node", "n1")
	return f.run("deploy", module, "--no-build", "-y", "--timeout=1m")
}

func (f *secretsFixture) wantDeployed(module, want string) {
	f.t.Helper()
	f.deploy(module).wantExit(exitDone)
	f.mu.Lock()
	defer f.mu.Unlock()
	if got := strings.Join(f.values[module], " "); got != want {
		f.t.Errorf("secrets of %s = %q, want %q", module, got, want)
	}
}

func TestSecretsAreGivenToAllPreviewsAndRemoved(t *testing.T) {
	f := newSecretsFixture(t)
	f.give("x", "shop shared --previews").wantExit(exitFailed).wantStderr("mesh build shop")
	f.build("shop", "shared", "local")
	f.build("shop-preview-a", "shared", "local")
	f.give("live-1", "shop shared").wantExit(exitDone)
	f.give("live-2", "shop local --node n1").wantExit(exitDone)
	f.deploy("shop-preview-a").wantExit(exitBlocked)

	f.give("x", "shop other --previews").wantExit(exitFailed).wantStderr(`declares a secret "other"`)
	f.give("x", "shop local --previews --node n1").wantExit(exitUsage).wantStderr("omit --node")
	f.give("x", "shop-preview-a local --previews").wantExit(exitUsage).wantStderr("name the production module")
	f.give("test-1", "shop shared --previews").wantExit(exitDone).wantStdout("previews of shop")
	f.give("test-2", "shop local --previews").wantExit(exitDone)
	f.wantDeployed("shop-preview-a", "test-1 test-2")
	f.build("shop-preview-b", "shared", "local")
	f.give("own", "shop-preview-b shared").wantExit(exitDone)
	f.wantDeployed("shop-preview-b", "own test-2")

	f.give("test-3", "shop shared --previews").wantExit(exitDone)
	f.give("test-4", "shop local --previews").wantExit(exitDone)
	f.run("secret", "rm", "shop", "local", "--previews", "-y").wantExit(exitDone)
	f.wantDeployed("shop-preview-b", "test-3 test-4")
	f.wantDeployed("shop", "live-1 live-2")

	remove := func(module, name string) result { return f.run("secret", "rm", module, name, "-y") }
	remove("builder", "key").wantExit(exitFailed).wantStderr("part of Mesh")
	remove("shop", "local").wantExit(exitFailed).wantStderr("declares the secret")
	f.build("shop")
	remove("shop", "local").wantExit(exitFailed).wantStderr("declares the secret", "mesh deploy shop")
	f.wantDeployed("shop", "")
	f.run("secret", "rm", "shop", "local").wantExit(exitUsage).wantStderr("pass -y")
	for _, name := range []string{"shared", "local"} {
		remove("shop", name).wantExit(exitDone).wantStdout("deleted secret " + name + " of shop")
		remove("shop", name).wantExit(exitFailed).wantStderr("no own secret")
	}
	f.wantDeployed("shop-preview-a", "test-3 test-4")
}

package main

import (
	"fmt"
	"maps"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// gitMesh has a real catalogue, a real builder on the node b, and simulated hosts on n1 to n3.
type gitMesh struct {
	*tagsFixture
	hosts map[string]*reconciletest.Machine

	declarationsMu sync.Mutex
	declarations   map[string]schema.Declaration

	failing atomic.Pointer[func(schema.Declaration) bool] // selects the declarations that the hosts fail to apply
	fault   atomic.Pointer[schema.Fault]                  // the cause that they report for shop; may be nil
}

func newGitMesh(t *testing.T) *gitMesh {
	return newGitMeshWith(t, nil)
}

func newGitMeshWith(t *testing.T, configureBuilder func(*builder.Builder)) *gitMesh {
	m := &gitMesh{tagsFixture: newTagsFixture(t, time.Hour), hosts: map[string]*reconciletest.Machine{}, declarations: map[string]schema.Declaration{}}
	m.configureBuilder = configureBuilder
	m.push("app:1", "")
	m.startCatalogueWith(t.TempDir(), func(c *catalogue.Config) { c.Poll = time.Hour })
	m.startBuilder("b")
	for _, name := range []string{"n1", "n2", "n3"} {
		m.startHost(name, shopHostCapabilities)
	}
	m.mustRun("push n1 n2 n3 -y")
	return m
}

// startHost simulates a host that applies every declaration, and sends heartbeats.
func (m *gitMesh) startHost(name string, capabilities []string) {
	host := m.Join(name, capabilities...)
	m.hosts[name] = host
	report := func(r *schema.Report) {
		r.Capabilities = capabilities
		if d, received := m.declarations[name]; received {
			if fails := m.failing.Load(); fails != nil && (*fails)(d) {
				r.Seen = d.Generation
				r.Outcome = "failed"
				r.Cause = "a container exited with code 1"
				if fault := m.fault.Load(); fault != nil {
					reconciletest.Failed(r, r.Outcome, "shop/run", fault.Reason, *fault)
				}
				return
			}
			reconciletest.Applied(r, d)
			for _, resource := range d.Resources {
				if resource.Type == schema.TypeJob { // hosts report runs separately
					continue
				}
				r.Resources = append(r.Resources, schema.ResourceStatus{ID: resource.ID, Type: resource.Type, Phase: "running"})
			}
		}
	}
	host.Listen(func(d schema.Declaration) {
		m.declarationsMu.Lock()
		defer m.declarationsMu.Unlock()
		m.declarations[name] = d
		host.Report(report)
	})
	var heartbeats sync.WaitGroup
	m.t.Cleanup(heartbeats.Wait)
	heartbeats.Go(func() {
		for backoff.Sleep(m.t.Context(), api.SilentAfter/4) {
			m.declarationsMu.Lock()
			host.Report(report)
			m.declarationsMu.Unlock()
		}
	})
}

// writeApp writes a module with the container run. fields are further ones for module.json, each with a final comma.
func (m *gitMesh) writeApp(dir, name, fields, env string) {
	m.repo.Write(path.Join(dir, "module.json"), fmt.Sprintf(`{"name": %q, %s
		"artifacts": {"app": {"kind": "upstream", "reference": "%s/app:1"}},
		"resources": [{"id": "run", "type": "container", "artifact": "app", "env": {%s}}]}`, name, fields, m.host, env))
}

func (m *gitMesh) applied() map[string]schema.Declaration {
	m.declarationsMu.Lock()
	defer m.declarationsMu.Unlock()
	return maps.Clone(m.declarations)
}

// container returns a module's container on a node, with its secrets opened in its environment.
func (m *gitMesh) container(node, module string) schema.Resource {
	return m.containerIn(m.applied()[node], module)
}

func (m *gitMesh) containerIn(d schema.Declaration, module string) schema.Resource {
	for _, r := range d.Resources {
		if r.ID != module+"/run" {
			continue
		}
		r.Env = maps.Clone(r.Env)
		for name, text := range r.Env {
			if sealed, isSecret := r.Secrets[strings.Trim(text, "${}")]; isSecret {
				value, err := pki.Open(m.hosts[d.Node].Sealing, sealed)
				m.must(err)
				r.Env[name] = string(value)
			}
		}
		r.Secrets = nil
		return r
	}
	return schema.Resource{}
}

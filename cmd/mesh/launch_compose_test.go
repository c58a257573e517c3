package main

import (
	"encoding/json"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// runContainerHost joins a simulated host. The returned function returns one of its containers, and opens its secrets.
func (p *pipelineFixture) runContainerHost(name string) func(id string) (container schema.Resource, secrets []string) {
	node := p.Join(name, shopHostCapabilities...)
	var last atomic.Pointer[schema.Declaration]
	var reporting sync.Mutex
	var volumes json.RawMessage // guarded by reporting
	report := func() {
		reporting.Lock()
		defer reporting.Unlock()
		node.Report(func(r *schema.Report) {
			r.Capabilities = shopHostCapabilities
			if volumes != nil {
				r.Inventory = map[string]json.RawMessage{schema.InventoryVolumes: volumes}
			}
			d := last.Load()
			if d == nil {
				return
			}
			reconciletest.Applied(r, *d)
			for _, resource := range d.Resources {
				r.Resources = append(r.Resources, schema.ResourceStatus{ID: resource.ID, Type: resource.Type, Phase: "running"})
			}
		})
	}
	p.reportVolumes = func(list ...schema.Volume) {
		reporting.Lock()
		volumes, _ = json.Marshal(list)
		reporting.Unlock()
		report()
	}
	node.Listen(func(d schema.Declaration) {
		last.Store(&d)
		text, _ := json.Marshal(d)
		_, _ = p.output.Write(text)
		report()
	})
	// Without heartbeats, the node would become unreachable during a slow build.
	var heartbeats sync.WaitGroup
	p.t.Cleanup(heartbeats.Wait)
	ctx := p.t.Context()
	heartbeats.Go(func() {
		for backoff.Sleep(ctx, api.UnreachableAfter/7) {
			report()
		}
	})
	return func(id string) (container schema.Resource, secrets []string) {
		for _, r := range last.Load().Resources {
			if r.ID == id {
				container = r
			}
		}
		for _, sealed := range container.Secrets {
			value, err := pki.Open(node.Sealing, sealed)
			if err != nil {
				p.t.Fatal(err)
			}
			secrets = append(secrets, string(value))
		}
		slices.Sort(secrets)
		return container, secrets
	}
}

func (p *pipelineFixture) importEmptyImage(name string) {
	client, layout, tar := p.store.Client(p.t), filepath.Join(p.t.TempDir(), "layout"), make([]byte, 1024)
	_, err := client.BundleImage(p.t.Context(), layout, registry.BundleImage{
		Layer: writeTempFile(p.t.(*testing.T), string(tar)), Digest: schema.Digest(tar), Size: int64(len(tar)),
		Platform: "linux/" + runtime.GOARCH, Entrypoint: []string{"/none"},
	})
	if err == nil {
		_, err = client.PushLayout(p.t.Context(), layout, name)
	}
	if err != nil {
		p.t.Fatal(err)
	}
}

func TestLongComposeFileStaysTheSource(t *testing.T) {
	p := newPipelineOn(newMesh(t), registrytest.Start(t))
	p.importEmptyImage("docker.io/library/tiny:1")
	p.startCatalogue(t.TempDir())
	p.startBuilder("n1")
	p.run("node", "cordon", "n1").wantExit(exitDone)
	container := p.runContainerHost("n2")
	commit := func(version, more string) {
		p.repo.Write("compose.yaml", `services:
  web:
    image: tiny:${TAG}
    env_file: .env
    environment: {VERSION: "`+version+`"}
    command: [serve, "${LICENCE:?}"]
    volumes: ["/etc/timezone:/etc/timezone:ro"]
    `+more+`
  db:
    image: tiny:1
    environment: {PASSWORD: "${PASSWORD:?}"}
    ports: ["5432:5432"]
`)
		p.repo.Commit("version " + version)
	}
	wantVersion := func(want string) {
		t.Helper()
		if web, _ := container("shop/web"); web.Env["VERSION"] != want {
			t.Fatalf("VERSION = %q, want %q", web.Env["VERSION"], want)
		}
	}
	commit("1", "")
	url := p.repo.URL()
	launch := []string{"launch", url, "--name", "shop", "-y", "--env-file", writeTempFile(t, "TAG=1\nPASSWORD=canary-password\nKEY=canary-key\n")}
	deploy := func() result { return p.runAndRecordOutput("deploy", "shop", "-y") }

	p.runAndRecordOutput(launch...).wantExit(exitUsage).wantStderr("--grant read:/etc/timezone")
	launch = append(launch, "--grant", "read:/etc/timezone")
	p.runAndRecordOutput(launch...).wantExit(exitFailed).wantStderr("mesh config set shop LICENCE=")
	p.runAndRecordOutput("config", "set", "shop", "LICENCE=canary-licence").wantExit(exitDone)
	p.runAndRecordOutput(launch...).wantExit(exitDone)
	wantVersion("1")
	for id, want := range map[string]string{"shop/web": "1 canary-key canary-licence canary-password", "shop/db": "canary-password"} {
		if r, secrets := container(id); strings.Join(secrets, " ") != want || r.Ports != nil {
			t.Errorf("%s has the secrets %q and the ports %v, want %q and none", id, secrets, r.Ports, want)
		}
	}

	commit("2", "")
	p.runAndRecordOutput("repo", "refresh", url).wantExit(exitDone)
	if behind := decodeOutput[api.BehindOut](p.run("behind", "-o", "json")).Modules; len(behind) != 1 || behind[0].Module != "shop" {
		t.Errorf("behind = %+v, want shop", behind)
	}
	deploy().wantExit(exitDone)
	wantVersion("2")

	commit("3", "restart: sometimes")
	deploy().wantExit(exitFailed).wantStderr("compose.yaml:8: services.web.restart")

	commit("4", "privileged: true")
	deploy().wantExit(exitBlocked).wantStderr("mesh module grant shop privileged")
	wantVersion("2")
	p.runAndRecordOutput("module", "grants", "shop").wantStdout("privileged", "missing")
	p.runAndRecordOutput("module", "grant", "shop", "privileged").wantExit(exitDone)
	deploy().wantExit(exitDone)
	wantVersion("4")

	p.runAndRecordOutput("module", "revoke", "shop", "privileged").wantExit(exitDone)
	commit("5", "privileged: true")
	deploy().wantExit(exitBlocked).wantStderr("mesh module grant shop privileged")
	p.runAndRecordOutput("plan", "n2", "-o", "json")
	p.wantNoLeaks("canary-password", "canary-key", "canary-licence")
}

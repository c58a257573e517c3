package builder_test

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	memory "github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestLongStepsHaveANetworkOnlyWhenItIsOn(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	server := testenv.ServeOutside(t, http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		requests.Add(1)
		fmt.Fprint(w, request.RequestURI)
	}))
	r := newImageRig(t)
	add := "ADD " + server + "/file /file"
	pushOnBuildImage(t, r.client, add)
	for _, dockerfile := range []string{fromBusybox + "RUN --network=default wget -O /file " + server + "/file", fromBusybox + add, "FROM trigger:1"} {
		requests.Store(0)
		job := newImageBuildJob(t, "", dockerfile)
		r.Network.Enabled = false
		off := r.mustFail(job, schema.OutcomeFailed, builder.ReasonNetworkOff)
		assertContains(t, "remedy", off.Error.Remedy, "mesh assign builder --node one --set network=on")

		r.Network.Enabled = true
		none := r.mustFail(newImageBuildJob(t, `"network": "none"`, dockerfile), schema.OutcomeFailed, builder.ReasonNetworkOff)
		assertContains(t, "remedy", none.Error.Remedy, `"network": "none"`)
		if n := requests.Load(); n > 0 {
			t.Errorf("%q: %d requests without a network", dockerfile, n)
		}

		on := r.mustBuild(job)
		r.pullImage(on).assertFiles(t, map[string]string{"file": "/file"})
		if !r.verifyProvenance(on).Predicate.BuildDefinition.InternalParameters.Network {
			t.Errorf("%q: the provenance does not record the network", dockerfile)
		}
	}

	r.Network.Proxy = server
	job := newImageBuildJob(t, "", fromBusybox+"RUN wget -O /file http://packages.invalid/file && "+writeRandom)
	job.Verify = true
	proxied := r.mustBuild(job)
	r.pullImage(proxied).assertFiles(t, map[string]string{"file": "http://packages.invalid/file"})
	assertContains(t, "difference", proxied.Reproducible["i"].Difference, schema.DifferenceNetwork, "random")
}

func TestBaseImageTriggersCannotLeaveTheSandbox(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	r.Network.Enabled = true
	job := newImageBuildJob(t, "", "FROM trigger:1\n")
	for _, flag := range []string{"--network=host", "--security=insecure"} {
		pushOnBuildImage(t, r.client, "RUN "+flag+" true")
		assertContains(t, "message", r.mustFail(job, schema.OutcomeFailed, builder.ReasonDockerfile).Error.Message, flag)
	}
}

func TestPrivateBaseIsPulledWithTheLoginAndKept(t *testing.T) {
	t.Parallel()
	var private atomic.Bool
	store := memory.New(memory.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if _, password, _ := request.BasicAuth(); private.Load() && password != "canary-login" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		store.ServeHTTP(w, request)
	}))
	defer server.Close()
	host := server.Listener.Addr().String()
	base, err := random.Image(64, 2) // this base image has gzip layers with Docker media types
	noError(t, err)
	tag, err := name.NewTag(host + "/base:latest")
	noError(t, err)
	noError(t, remote.Write(tag, base))
	private.Store(true)

	r := newImageRig(t)
	config := r.registry.Config()
	config.Insecure = []string{host}
	r.Registry = registrytest.Client(t, config)
	job := newImageBuildJob(t, "", "FROM "+host+"/base\nCOPY Dockerfile /")
	r.mustFail(job, schema.OutcomeFailed, builder.ReasonUpstream)
	access := schema.BuildAccess{Registries: map[string]schema.RegistryLogin{host: {User: "user", Password: "canary-login"}}, Nodes: []string{"192.0.2.1"}}
	result := r.mustBuild(r.withSealedAccess(job, access))
	want, err := base.Manifest()
	noError(t, err)
	if got := r.pullImage(result).manifest.Layers; got[0].Digest != want.Layers[0].Digest || got[1].Digest != want.Layers[1].Digest {
		t.Errorf("layers = %+v, want them to start with %+v", got, want.Layers)
	}
	noError(t, r.client.Resolve(t.Context(), registry.UpstreamRepository, result.Manifest.Artifacts["i"].Bases[tag.String()]))
	if nodes, err := os.ReadFile(filepath.Join(r.Work, "mesh-nodes")); string(nodes) != "192.0.2.1\n" {
		t.Errorf("node list = %q, %v; want the job's", nodes, err)
	}
}

// File modification times matter because web servers derive ETag and Last-Modified from them.
func TestBuildWithNetworkKeepsFileTimes(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	job := newImageBuildJob(t, "", fromBusybox+"RUN touch -d 2020-06-01 /index.html")
	for _, network := range []bool{true, false} {
		r.Network.Enabled = network
		if got := r.pullImage(r.mustBuild(job)).headers["index.html"].ModTime.Year(); (got == 2020) != network {
			t.Errorf("network %t: the file is dated %d, want 2020 only with a network", network, got)
		}
	}
}

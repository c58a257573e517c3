package genesis

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
)

// stocked is an engine that a test fills with images and volumes.
type stocked struct {
	t   *testing.T
	api *client.Client
}

// image makes one of its own content, with all of the names.
func (s stocked) image(names ...string) {
	s.t.Helper()
	var layer bytes.Buffer
	packed := tar.NewWriter(&layer)
	if err := packed.WriteHeader(&tar.Header{Name: rand.Text(), Mode: 0o644}); err != nil {
		s.t.Fatal(err)
	}
	if err := packed.Close(); err != nil {
		s.t.Fatal(err)
	}
	said, err := s.api.ImageImport(s.t.Context(), client.ImageImportSource{Source: &layer, SourceName: "-"}, names[0], client.ImageImportOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	_, _ = io.Copy(io.Discard, said)
	_ = said.Close()
	for _, name := range names {
		if _, err := s.api.ImageTag(s.t.Context(), client.ImageTagOptions{Source: names[0], Target: name}); err != nil {
			s.t.Fatal(err)
		}
		s.t.Cleanup(func() { _, _ = s.api.ImageRemove(context.Background(), name, client.ImageRemoveOptions{}) })
	}
}

func (s stocked) volume(name string) {
	s.t.Helper()
	if _, err := s.api.VolumeCreate(s.t.Context(), client.VolumeCreateOptions{Name: name}); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _, _ = s.api.VolumeRemove(context.Background(), name, client.VolumeRemoveOptions{}) })
}

func (s stocked) holds(image string) bool {
	_, err := s.api.ImageInspect(s.t.Context(), image)
	return err == nil
}

func (s stocked) keeps(volume string) bool {
	_, err := s.api.VolumeInspect(s.t.Context(), volume, client.VolumeInspectOptions{})
	return err == nil
}

func TestAnEngineKeepsNothingOfAMeshThatIsGone(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		api, err := client.New(client.WithHost(address))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = api.Close() })
		s := stocked{t, api}
		node := strings.ToLower(rand.Text())
		// The engine is everybody's: a port that no mesh takes, and no other run of this test.
		config := host.Config{Node: node, Engine: address, ProxyPort: testenv.FreePort(t)}
		fetched, kept := config.ProxyAddress()+"/modules/"+node+"/server:1", "somebody/"+node+":1"
		toolchain := "mesh-toolchain/" + node + ":go-0123456789ab"
		if address == testenv.Podman(t) {
			toolchain = "localhost/" + toolchain // as it calls an image that was loaded
		}
		probe := "mesh-build/" + node + ".probe:probe" // of a builder that was killed at its start
		if address == testenv.Podman(t) {
			probe = "localhost/" + probe
		}
		s.image(fetched, kept, toolchain, probe)
		s.volume("mesh-" + node + "-go-build")
		s.volume("mesh-" + node + "-mine")
		if err := clearEngine(t.Context(), config); err != nil {
			t.Fatal(err)
		}
		if s.holds(fetched) || s.holds(toolchain) || s.holds(probe) || s.keeps("mesh-"+node+"-go-build") {
			t.Error("something of the mesh is left")
		}
		if !s.holds(kept) || !s.keeps("mesh-"+node+"-mine") {
			t.Error("something is gone that the mesh did not make")
		}

		s.image(fetched)
		made, err := api.ContainerCreate(t.Context(), client.ContainerCreateOptions{Config: &container.Config{Image: fetched, Cmd: []string{"/none"}}})
		if err != nil {
			t.Fatal(err)
		}
		err = clearEngine(t.Context(), config)
		if _, removal := api.ContainerRemove(t.Context(), made.ID, client.ContainerRemoveOptions{}); removal != nil {
			t.Error(removal)
		}
		if err == nil || !strings.Contains(err.Error(), fetched) {
			t.Errorf("of an image that somebody's container uses it says %v", err)
		}
	})
}

// slowly stands before an engine that does not answer the first time a volume is to be removed.
func slowly(t *testing.T, address string) string {
	t.Helper()
	var asked atomic.Int32
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: "engine"}) },
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", strings.TrimPrefix(address, "unix://"))
		}},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete && strings.Contains(r.URL.Path, "/volumes/") && asked.Add(1) == 1 {
			<-r.Context().Done()
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		if asked.Load() < 2 {
			t.Error("the engine was not slow")
		}
		server.Close()
	})
	return "tcp://" + server.Listener.Addr().String()
}

func TestAnEngineThatTakesItsTimeIsWaitedFor(t *testing.T) {
	t.Parallel()
	address := testenv.Engine(t)
	api, err := client.New(client.WithHost(address))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = api.Close() })
	s := stocked{t, api}
	node := strings.ToLower(rand.Text())
	volume := "mesh-" + node + "-go-build"
	s.volume(volume)
	if err := clearPatiently(t.Context(), host.Config{Node: node, Engine: slowly(t, address), ProxyPort: testenv.FreePort(t)}); err != nil {
		t.Error(err)
	}
	if s.keeps(volume) {
		t.Error("the volume is left")
	}
}

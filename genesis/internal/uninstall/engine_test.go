package uninstall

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

	"github.com/mesh-control/mesh/internal/engineread"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
)

func TestMain(m *testing.M) { testenv.Run(m) }

// engineFixture creates and inspects images and volumes in a container engine.
type engineFixture struct {
	t   *testing.T
	api *client.Client
}

// createImage creates an image with unique content and the given tags.
func (s engineFixture) createImage(names ...string) {
	s.t.Helper()
	var layer bytes.Buffer
	packed := tar.NewWriter(&layer)
	if err := packed.WriteHeader(&tar.Header{Name: rand.Text(), Mode: 0o644}); err != nil {
		s.t.Fatal(err)
	}
	if err := packed.Close(); err != nil {
		s.t.Fatal(err)
	}
	progress, err := s.api.ImageImport(s.t.Context(), client.ImageImportSource{Source: &layer, SourceName: "-"}, names[0], client.ImageImportOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	_, _ = io.Copy(io.Discard, progress)
	_ = progress.Close()
	for _, name := range names {
		if _, err := s.api.ImageTag(s.t.Context(), client.ImageTagOptions{Source: names[0], Target: name}); err != nil {
			s.t.Fatal(err)
		}
		s.t.Cleanup(func() { _, _ = s.api.ImageRemove(context.Background(), name, client.ImageRemoveOptions{}) })
	}
}

func (s engineFixture) createVolume(name string) {
	s.t.Helper()
	if _, err := s.api.VolumeCreate(s.t.Context(), client.VolumeCreateOptions{Name: name}); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _, _ = s.api.VolumeRemove(context.Background(), name, client.VolumeRemoveOptions{}) })
}

func (s engineFixture) hasImage(image string) bool {
	_, err := engineread.Image(s.t.Context(), s.api.ImageInspect, image)
	return err == nil
}

func (s engineFixture) hasVolume(volume string) bool {
	_, err := s.api.VolumeInspect(s.t.Context(), volume, client.VolumeInspectOptions{})
	return err == nil
}

func TestClearEngineRemovesOnlyMeshObjectsOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		api, err := client.New(client.WithHost(address))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = api.Close() })
		s := engineFixture{t, api}
		node := strings.ToLower(rand.Text())
		// Uninstall recognises a node's images by the registry proxy port in their names. The container
		// engine is shared, so use a port that no other mesh or test has.
		config := host.Config{Node: node, Engine: address, ProxyPort: testenv.FreePort(t)}
		fetched, unrelated := config.ProxyAddress()+"/modules/"+node+"/server:1", "somebody/"+node+":1"
		toolchain := "mesh-toolchain/" + node + ":go-0123456789ab"
		if address != testenv.Engine(t) {
			toolchain = "localhost/" + toolchain // Podman's prefix for loaded images
		}
		probe := "mesh-build/" + node + ".probe:probe" // the image that a builder leaves behind if it is killed during start-up
		if address != testenv.Engine(t) {
			probe = "localhost/" + probe
		}
		s.createImage(fetched, unrelated, toolchain, probe)
		s.createVolume("mesh-" + node + "-go-build")
		s.createVolume("mesh-" + node + "-mine")
		if err := removeImagesAndCaches(t.Context(), config); err != nil {
			t.Fatal(err)
		}
		if s.hasImage(fetched) || s.hasImage(toolchain) || s.hasImage(probe) || s.hasVolume("mesh-"+node+"-go-build") {
			t.Error("a mesh image or volume was not removed")
		}
		if !s.hasImage(unrelated) || !s.hasVolume("mesh-"+node+"-mine") {
			t.Error("an unrelated image or volume was removed")
		}

		s.createImage(fetched)
		created, err := api.ContainerCreate(t.Context(), client.ContainerCreateOptions{Config: &container.Config{Image: fetched, Cmd: []string{"/none"}}})
		if err != nil {
			t.Fatal(err)
		}
		err = removeImagesAndCaches(t.Context(), config)
		if _, removal := api.ContainerRemove(t.Context(), created.ID, client.ContainerRemoveOptions{}); removal != nil {
			t.Error(removal)
		}
		if err == nil || !strings.Contains(err.Error(), fetched) {
			t.Errorf("image in use by a container: err = %v, want it to name the image", err)
		}
	})
}

// startSlowEngineProxy starts a proxy that hangs on the first request to delete a volume.
func startSlowEngineProxy(t *testing.T, address string) string {
	t.Helper()
	var deletes atomic.Int32
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: "engine"}) },
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", strings.TrimPrefix(address, "unix://"))
		}},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete && strings.Contains(r.URL.Path, "/volumes/") && deletes.Add(1) == 1 {
			<-r.Context().Done()
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		if deletes.Load() < 2 {
			t.Error("the volume deletion was not retried")
		}
		server.Close()
	})
	return "tcp://" + server.Listener.Addr().String()
}

func TestLongClearEngineRetriesAfterTimeout(t *testing.T) {
	t.Parallel()
	address := testenv.Engine(t)
	api, err := client.New(client.WithHost(address))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = api.Close() })
	s := engineFixture{t, api}
	node := strings.ToLower(rand.Text())
	volume := "mesh-" + node + "-go-build"
	s.createVolume(volume)
	config := host.Config{Node: node, Engine: startSlowEngineProxy(t, address), ProxyPort: testenv.FreePort(t)}
	if err := removeImagesAndCachesWithRetry(t.Context(), config); err != nil {
		t.Error(err)
	}
	if s.hasVolume(volume) {
		t.Error("the volume was not removed")
	}
}

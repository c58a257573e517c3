package engine_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net/http"
	"net/http/httputil"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/buildertest"
	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) { testenv.Run(m) }

func openEngine(t *testing.T, address string) *engine.Engine {
	t.Helper()
	e, err := engine.Open(address, "one-"+strings.ToLower(rand.Text()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() })
	return e
}

// buildTestImage builds a small image with the tag e.Tag("it").
func buildTestImage(t *testing.T, address string, e *engine.Engine) error {
	t.Helper()
	var files bytes.Buffer
	err := archive.PackContext(&files, []archive.Entry{
		archive.Text("Dockerfile", "FROM scratch\nLABEL "+e.Label()+"\nENV a=b\nCOPY file /\nCMD [\"/file\"]\n"), archive.Text("file", "text"),
	})
	if err != nil {
		t.Fatal(err)
	}
	api, err := client.New(client.WithHost(address))
	if err != nil {
		return err
	}
	defer api.Close()
	built, err := api.ImageBuild(t.Context(), &files, client.ImageBuildOptions{Tags: []string{e.Tag("it")}, Remove: true, ForceRemove: true})
	if err != nil {
		return err
	}
	defer built.Body.Close()
	if _, err := io.Copy(io.Discard, built.Body); err != nil {
		return err
	}
	_, err = api.ImageInspect(t.Context(), e.Tag("it"))
	return err
}

func TestObjectCreatedDuringCancelIsRemovedOnEachEngine(t *testing.T) {
	t.Parallel()
	for request, do := range map[string]func(context.Context, *engine.Engine) error{
		"/containers/create": func(ctx context.Context, e *engine.Engine) error {
			return e.Run(ctx, engine.RunSpec{Image: e.Tag("it"), Command: []string{"/file"}, Network: "none"}, func(string) {})
		},
		"/volumes/create": func(ctx context.Context, e *engine.Engine) error {
			volume, err := e.MakeVolume(ctx)
			if err != nil {
				return err
			}
			return errors.Join(ctx.Err(), e.RemoveVolume(ctx, volume))
		},
	} {
		t.Run(path.Base(path.Dir(request)), func(t *testing.T) {
			t.Parallel()
			testenv.EachEngine(t, func(t *testing.T, address string) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				created := make(chan struct{})
				e := openEngine(t, address)
				t.Cleanup(func() { _ = e.Sweep(context.Background()) })
				if err := buildTestImage(t, address, e); err != nil {
					t.Fatal(err)
				}
				before := buildertest.Held(t, address, e.Owner())
				proxied, err := engine.Open(testenv.StartEngineProxy(t, address, func(engine *httputil.ReverseProxy) http.Handler {
					return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
						if strings.HasSuffix(r.URL.Path, request) {
							defer close(created)
							cancel()
							r = r.WithContext(t.Context()) // like a real engine, finish the request even if the client disconnects
						}
						engine.ServeHTTP(w, r)
					})
				}), e.Owner())
				if err != nil {
					t.Fatal(err)
				}
				defer proxied.Close()
				if err := do(ctx, proxied); !errors.Is(err, context.Canceled) {
					t.Errorf("error = %v, want context.Canceled", err)
				}
				<-created
				for _, left := range buildertest.Held(t, address, e.Owner()) {
					if !slices.Contains(before, left) {
						t.Errorf("left in the engine: %s", left)
					}
				}
			})
		})
	}
}

package engine

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/engineread"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// openEngine returns an engine client with a unique builder name.
func openEngine(t *testing.T, address string) *Engine {
	t.Helper()
	e, err := Open(address, "one-"+strings.ToLower(rand.Text()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() })
	return e
}

// busyboxImageTar returns an image of this machine's busybox in the format of docker save.
func busyboxImageTar(t *testing.T, tag string) io.Reader {
	t.Helper()
	var layer, image bytes.Buffer
	program, err := archive.OnDisk("busybox", "/bin/busybox")
	if err != nil {
		t.Fatal(err)
	}
	// Include the tag as a file to make the layer unique. A shared layer could be removed by another test.
	if err := archive.Pack(&layer, []archive.Entry{program, archive.Text("tag", tag)}); err != nil {
		t.Fatal(err)
	}
	err = archive.Pack(&image, []archive.Entry{
		archive.Text("layer.tar", layer.String()),
		archive.Text("manifest.json", fmt.Sprintf(`[{"Config": "config.json", "RepoTags": [%q], "Layers": ["layer.tar"]}]`, tag)),
		archive.Text("config.json", fmt.Sprintf(`{"os": "linux", "architecture": %q, "config": {}, "rootfs": {"type": "layers", "diff_ids": [%q]}}`,
			runtime.GOARCH, schema.Digest(layer.Bytes()))),
	})
	if err != nil {
		t.Fatal(err)
	}
	return &image
}

// startMissedExitProxy starts a proxy for an engine that misses every exit. A wait call never returns, and a followed
// log stops after the output so far without ending.
func startMissedExitProxy(t *testing.T, address string) string {
	t.Helper()
	return testenv.StartEngineProxy(t, address, func(engine *httputil.ReverseProxy) http.Handler {
		// With a length, the log would end, and the client would send its next request to the blocked handler's connection.
		engine.ModifyResponse = func(response *http.Response) error {
			response.Header.Del("Content-Length")
			return nil
		}
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			query := r.URL.Query()
			switch {
			case query.Has("follow"):
				query.Del("follow")
				r.URL.RawQuery = query.Encode()
				engine.ServeHTTP(w, r)
			case !strings.HasSuffix(r.URL.Path, "/wait"):
				engine.ServeHTTP(w, r)
				return
			}
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		})
	})
}

func TestRunEndsWhenEngineMissesExitOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		e := openEngine(t, startMissedExitProxy(t, address))
		image := e.Tag("run")
		err := e.Load(t.Context(), busyboxImageTar(t, image))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = e.Sweep(context.Background()) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var output []string
		command := []string{"/busybox", "sh", "-c", "echo first; /busybox sleep 1; echo last >&2; exit 3"}
		err = e.Run(ctx, RunSpec{Image: image, Command: command, Network: "none"}, func(line string) { output = append(output, line) })
		var exit *ExitError
		if !errors.As(err, &exit) || exit.Status != 3 {
			t.Errorf("Run = %v, want exit status 3", err)
		}
		if want := []string{"first", "last"}; !slices.Equal(output, want) {
			t.Errorf("output = %q, want %q", output, want)
		}
	})
}

func TestExpireVolumeOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		e := openEngine(t, address)
		name, err := e.MakeVolume(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = e.RemoveVolume(context.Background(), name) })
		for _, step := range []struct {
			age  time.Duration
			left int
		}{{time.Hour, 1}, {0, 0}, {0, 0}} {
			if err := e.ExpireVolume(t.Context(), name, step.age); err != nil {
				t.Fatal(err)
			}
			found, err := engineread.List(t.Context(), e.api.VolumeList, client.VolumeListOptions{Filters: e.ownerLabelFilter()})
			if err != nil || len(found.Items) != step.left {
				t.Errorf("maximum age %s: %d volumes remain, %v; want %d", step.age, len(found.Items), err, step.left)
			}
		}
	})
}

// eofHookReader calls a function when it reaches EOF.
type eofHookReader struct {
	io.Reader
	call func()
}

func (r eofHookReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err == io.EOF {
		r.call()
	}
	return n, err
}

// Once the image is uploaded, Load must wait for the engine to finish even if ctx is cancelled. Otherwise the
// image could appear after the caller has cleaned up.
func TestLoadCompletesIfCancelledAfterUploadOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		e := openEngine(t, address)
		image := busyboxImageTar(t, e.Tag("given"))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		if err := e.Load(ctx, eofHookReader{image, cancel}); err != nil {
			t.Error(err)
		}
		if exists, err := e.Has(t.Context(), e.Tag("given")); err != nil || !exists {
			t.Errorf("Has = %v, %v; want true", exists, err)
		}
		if err := e.Sweep(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

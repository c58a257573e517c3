package host_test

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// declarationWithCache returns the next declaration, with images in site.cacheImages.
func (n *node) declarationWithCache(images []string, resources ...schema.Resource) schema.Declaration {
	n.t.Helper()
	d := n.nextDeclaration(resources...)
	d.Site.CacheImages = images
	n.signDeclaration(&d)
	return d
}

// pushUniqueImage pushes an image whose layers no engine has cached.
func (n *node) pushUniqueImage(repository string) string {
	n.t.Helper()
	image := n.pushOCILayout(repository, n.buildImageLayout(map[string]string{"app*": appBinary(n.t), "for": n.name + repository}))
	n.t.Cleanup(func() { _ = n.engine.RemoveImage(context.Background(), n.engineImageName(image)) })
	return image
}

// repositoryGate controls how the registry responds for one repository.
type repositoryGate struct {
	repository               string
	state                    atomic.Int32
	refused                  atomic.Int64
	slowStarted, slowAborted atomic.Int64 // number of response writes that were throttled, and how many of those were aborted
}

const (
	gateNotFound int32 = iota
	gateSlow
	gateOpen
)

// throttledWriter sends the start of a response at full speed, and the rest at 40 KB/s until the client
// cancels. It must not stall completely, or the container engine would not close the connection.
type throttledWriter struct {
	http.ResponseWriter
	*repositoryGate
	left int
	done <-chan struct{}
}

func (w *throttledWriter) Write(p []byte) (int, error) {
	if w.left -= len(p); w.left >= 0 {
		return w.ResponseWriter.Write(p)
	}
	w.slowStarted.Add(1)
	for part := range slices.Chunk(p, 4<<10) {
		select {
		case <-w.done:
			w.slowAborted.Add(1)
			return 0, context.Canceled
		case <-time.After(100 * time.Millisecond):
		}
		if _, err := w.ResponseWriter.Write(part); err != nil {
			w.slowAborted.Add(1)
			return 0, err
		}
	}
	return len(p), nil
}

// proxyRegistryWithFaults puts a proxy between the node and its registry. Through each repositoryGate, the
// test can make the proxy return 404 or respond slowly for one repository.
func (n *node) proxyRegistryWithFaults(all ...*repositoryGate) {
	n.front = registrytest.NewFront(n.t, n.registry)
	n.front.Spoil = func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		for _, g := range all {
			if !strings.HasPrefix(r.URL.Path, "/v2/"+g.repository+"/") {
				continue
			}
			switch g.state.Load() {
			case gateNotFound:
				g.refused.Add(1)
				http.NotFound(w, r)
				return
			case gateSlow:
				w = &throttledWriter{ResponseWriter: w, repositoryGate: g, left: 100 << 10, done: r.Context().Done()}
			}
		}
		pass.ServeHTTP(w, r)
	}
}

// reportedImages returns the pulled images listed in the last report.
func (c *fakeController) reportedImages() (ready []string) {
	_ = json.Unmarshal(c.lastReport().Inventory[schema.InventoryImages], &ready)
	return ready
}

func TestLongPrefetchIsReportedAndDoesNotBlockApply(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	cached, registry := n.pushUniqueImage("modules/app/cached"), &repositoryGate{repository: "modules/app/cached"}
	n.proxyRegistryWithFaults(registry)
	c := n.connectToBroker(testenv.Broker(t))
	n.config.ReportSeconds = 3600 // so that only changes trigger reports
	n.waits.FirstRetry = 300 * time.Millisecond
	server := schema.Resource{ID: "m/c", Type: schema.TypeContainer, Image: n.image, Command: []string{"run"}}
	c.push(n.declarationWithCache([]string{cached}, server))
	defer n.runHost()()
	eventually(t, "generation 1 is applied although the prefetch fails", func() bool {
		return c.lastReport().Applied == 1 && slices.Equal(c.reportedImages(), []string{n.image}) && registry.refused.Load() > 0
	})
	registry.state.Store(gateSlow)
	eventually(t, "the prefetch is retried", func() bool { return registry.slowStarted.Load() > 0 })
	registry.state.Store(gateOpen)
	server.Env = map[string]string{"V": "2"}
	c.push(n.declarationWithCache([]string{cached}, server))
	eventually(t, "the previous declaration's prefetch is cancelled", func() bool { return registry.slowAborted.Load() > 0 })
	both := []string{n.image, cached}
	slices.Sort(both)
	eventually(t, "generation 2 is applied and both images are reported", func() bool {
		return c.lastReport().Applied == 2 && slices.Equal(c.reportedImages(), both)
	})
}

func TestLongContainerPullPreemptsPrefetch(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	cached, late := &repositoryGate{repository: "modules/app/cached"}, &repositoryGate{repository: "modules/app/late"}
	images := []string{n.pushUniqueImage(cached.repository), n.pushUniqueImage(late.repository)}
	n.proxyRegistryWithFaults(cached, late)
	cached.state.Store(gateSlow)
	c := n.connectToBroker(testenv.Broker(t))
	c.push(n.declarationWithCache(images[:1], schema.Resource{ID: "m/c", Type: schema.TypeContainer, Image: images[1], Command: []string{"run"}}))
	defer n.runHost()()
	eventually(t, "the prefetch starts while the container's image is unavailable", func() bool { return cached.slowStarted.Load() > 0 })
	late.state.Store(gateOpen)
	eventually(t, "the container's pull cancels the prefetch", func() bool { return cached.slowAborted.Load() > 0 })
	eventually(t, "generation 1 is applied", func() bool { return c.lastReport().Applied == 1 })
}

func TestPruneRemovesUndeclaredCachedImages(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	cached := n.pushUniqueImage("modules/app/cached")
	check(t, n.host.Accept("declaration.json", encodeJSON(t, n.declarationWithCache([]string{cached}))))
	n.converge()
	check(t, n.engine.Pull(t.Context(), n.engineImageName(cached)))
	for _, want := range []bool{true, true, false} { // the image is kept while the current or previous declaration lists it, and pruned after that
		_, err := n.host.Prune(t.Context())
		check(t, err)
		if _, has := n.engine.HasImage(t.Context(), n.engineImageName(cached)); has != want {
			t.Errorf("after generation %d, HasImage = %t, want %t", n.gen, has, want)
		}
		n.mustApply()
	}
}

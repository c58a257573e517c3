package host_test

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"path"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// assetGenerator returns a stateless container that writes 600 files as it starts, as Django's collectstatic does.
func (n *node) assetGenerator(version string) schema.Resource {
	var writes []string
	for i := range 600 {
		writes = append(writes, fmt.Sprintf("/static/f%d.txt=%s", i, version))
	}
	return n.startupWriter(version, writes)
}

// useImageWithLibrary makes the node's image one with that many files in /library.
func (n *node) useImageWithLibrary(files int) {
	content := map[string]string{}
	for i := range files {
		content[fmt.Sprint("library/", i)] = "code"
	}
	n.useImageWith(fmt.Sprint(files), content)
}

func TestLongFilesOfTheStartupNeverBecomeDataOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		deploy := func(version string) {
			t.Helper()
			n.mustApply(n.assetGenerator(version))
			data, err := n.host.FindData(t.Context(), n.inspectContainer("m/web"))
			check(t, err)
			assertEqual(t, "data that would stop a deploy after "+version, written.Names(data), nil)
			assertEqual(t, "first and last file", n.execApp("m/web", "cat", "/static/f0.txt", "/static/f599.txt"), version+version)
		}
		deploy("v1")
		deploy("v2")
		n.mustApply()
		assertEqual(t, "volumes after a stop", reportedInventory[[]schema.Volume](n, schema.InventoryVolumes), []schema.Volume{})
		deploy("v2")
		deploy("v3")
		deploy("v1") // a rollback

		var sizes []int64
		for _, point := range n.writtenPoints() {
			if point.Ignored {
				sizes = append(sizes, point.Bytes())
			} else if point.HasData || !point.IsStartupFile() {
				t.Errorf("warning = %q, want none", point.Describe("n1"))
			}
		}
		assertEqual(t, "bytes of each removed container's ignored files", sizes, slices.Repeat([]int64{600 * 2}, 4))
	})
}

func TestLongEngineCallsDoNotDependOnTheChangedFilesOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		var fileCalls atomic.Int64
		proxy := testenv.StartEngineProxy(t, address, func(engine *httputil.ReverseProxy) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if call := path.Base(r.URL.Path); call == "archive" || call == "changes" {
					fileCalls.Add(1)
				}
				engine.ServeHTTP(w, r)
			})
		})
		countCalls := func(files int) int64 {
			n := newNodeOn(t, address)
			n.config.Engine = proxy
			n.restartHost()
			n.useImageWithLibrary(files)
			n.mustApply(n.writer("1"))
			assertEqual(t, "output of chown", n.execApp("m/web", "chown", "/library"), "")
			fileCalls.Store(0)
			n.mustApply(n.writer("2"))
			return fileCalls.Load()
		}
		assertEqual(t, "calls about 2,000 files, compared with 2", countCalls(2000), countCalls(2))
	})
}
